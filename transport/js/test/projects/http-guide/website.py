"""The Django project around the guide's code. Before each request, it copies members.json into its database."""

import json
from pathlib import Path

from django.conf import settings
from django.contrib import auth
from django.core.management import call_command
from django.core.signals import request_started
from django.core.wsgi import get_wsgi_application
from django.dispatch import receiver
from django.http import HttpRequest, HttpResponse
from django.urls import include, path

settings.configure(
    SECRET_KEY="test",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    AUTH_USER_MODEL="rooms.User",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:", "ATOMIC_REQUESTS": True}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "rooms"],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
)
application = get_wsgi_application()
call_command("migrate", run_syncdb=True, verbosity=0)

# Models can be imported only after the set-up.
from rooms.members import remove_member
from rooms.models import Membership, User


@receiver(request_started)
def load_members(**_: object) -> None:
    Membership.objects.all().delete()
    for room, name in json.loads(Path("members.json").read_bytes()):
        Membership.objects.create(room=room, user=User.objects.get_or_create(name=name)[0])


def login(request: HttpRequest) -> HttpResponse:
    auth.login(request, User.objects.get(name=request.GET["user"]))
    return HttpResponse()


def removed(request: HttpRequest) -> HttpResponse:
    remove_member("red", User.objects.get(name=request.GET["user"]))
    return HttpResponse()


urlpatterns = [path("", include("rooms.live")), path("login", login), path("removed", removed)]
