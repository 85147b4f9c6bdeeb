"""A Django site with both SES backends, and with the webhook views of their packages."""

import base64
import contextlib
import secrets
import types

import django
import standardwebhooks
from django.conf import settings
from django.core.servers.basehttp import ThreadedWSGIServer, WSGIRequestHandler
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import include, path

from .api import REGION
from .http_server import serving

ANYMAIL_BACKEND = "anymail.backends.amazon_ses.EmailBackend"
DJANGO_SES_BACKEND = "django_ses.SESBackend"
# The URL has this password percent-encoded.
PASSWORD, PASSWORD_IN_URL = "p@ss/word", "p%40ss%2Fword"


class Site:
    """The handlers. They keep what they receive, in which an event may occur twice."""

    def __init__(self):
        self.secret = "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()
        self.url = None
        self.anymail_events = []
        self.django_ses_bounces = []
        # The header fields and the body of each request, by the format of its Webhook.
        self.requests = {"ses": [], "sns": []}

    def policy(self, *submitters):
        """Returns the Webhook documents that post the events of `submitters` to the handlers."""
        with_password = self.url.replace("//", f"//user:{PASSWORD_IN_URL}@")
        return "---".join(
            f"""
kind: Webhook
name: {name}
url: {url}
secret: {self.secret}
submitters: [{", ".join(submitters)}]
format: {body_format}
"""
            for name, url, body_format in [
                ("anymail", f"{with_password}/anymail/amazon_ses/tracking/", "sns"),
                ("django-ses", f"{self.url}/django-ses/", "sns"),
                ("plain-ses", f"{self.url}/plain/ses", "ses"),
                ("plain-sns", f"{self.url}/plain/sns", "sns"),
            ]
        )

    def verified(self, body_format):
        """Returns the bodies of the requests in a format, and fails if a signature is wrong."""
        webhook = standardwebhooks.Webhook(self.secret)
        return [webhook.verify(body, headers) for headers, body in list(self.requests[body_format])]

    def keep_request(self, request, body_format):
        self.requests[body_format].append((request.headers, request.body))
        return HttpResponse(status=204)

    def keep_anymail_event(self, event, **_):
        self.anymail_events.append(event)

    def keep_django_ses_bounce(self, mail_obj, bounce_obj, **_):
        self.django_ses_bounces.append((mail_obj, bounce_obj))


@contextlib.contextmanager
def site(api):
    """Configures Django, which a process can do only once, and serves the handlers."""
    urls = types.ModuleType("urls")
    settings.configure(
        ALLOWED_HOSTS=["127.0.0.1"],
        INSTALLED_APPS=["anymail", "django_ses"],
        # Django's own configuration would hide the exceptions of the views.
        LOGGING_CONFIG=None,
        ROOT_URLCONF=urls,
        SECRET_KEY=secrets.token_hex(),
        ANYMAIL={"AMAZON_SES_CLIENT_PARAMS": api.boto3_parameters(), "WEBHOOK_SECRET": f"user:{PASSWORD}"},
        AWS_SES_REGION_ENDPOINT_URL=api.url,
        AWS_SES_REGION_NAME=REGION,
        AWS_SES_ACCESS_KEY_ID=api.key.id,
        AWS_SES_SECRET_ACCESS_KEY=api.key.secret,
        AWS_SES_VERIFY_EVENT_SIGNATURES=False,
    )
    django.setup()
    # These modules read the settings when they are imported.
    from anymail.signals import tracking
    from django_ses.signals import bounce_received
    from django_ses.views import SESEventWebhookView

    handlers = Site()
    tracking.connect(handlers.keep_anymail_event)
    bounce_received.connect(handlers.keep_django_ses_bounce)
    urls.urlpatterns = [
        path("anymail/", include("anymail.urls")),
        path("django-ses/", SESEventWebhookView.as_view()),
        path("plain/<body_format>", handlers.keep_request),
    ]
    server = ThreadedWSGIServer(("127.0.0.1", 0), WSGIRequestHandler)
    server.set_app(get_wsgi_application())
    with serving(server) as handlers.url:
        yield handlers
