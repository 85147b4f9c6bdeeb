"""An application that was written for Amazon SES: its mail, its settings and its webhook handlers."""
