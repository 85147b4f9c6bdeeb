"""A milter on Sendmail's libmilter that refuses single recipients."""

import os

import Milter


class Recipients(Milter.Base):
    def connect(self, *_client):
        self.is_originating = self.getsymval("{daemon_name}") == "ORIGINATING"
        return Milter.CONTINUE

    def envrcpt(self, recipient, *_parameters):
        if "closed@" in recipient or (self.is_originating and "parents@" in recipient):
            return Milter.REJECT
        return Milter.TEMPFAIL if "busy@" in recipient else Milter.CONTINUE


os.umask(0)
Milter.factory = Recipients
Milter.runmilter("recipients", "/srv/recipients.sock")
