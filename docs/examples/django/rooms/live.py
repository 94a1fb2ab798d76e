# rooms/live.py
import os
import secrets
from functools import partial

from django.contrib import auth
from django.db import transaction
from django.dispatch import receiver
from django.http import HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_POST
from kleeblatt.server import Backend

from .models import Membership

live = Backend(
    os.getenv("LIVE_URL", "").split(","),
    password=os.getenv("LIVE_PASSWORD"),
    token_secret=os.getenv("LIVE_TOKEN_SECRET"),
    http_secret=os.getenv("LIVE_HTTP_SECRET"),
)


def is_member(user, room):
    return Membership.objects.filter(room=room, user=user).exists()


handle = live.handler(allow={"app.room.:room": is_member})


@csrf_exempt  # The handler verifies the node's signature.
def authorize(request):
    body, content_type, status = handle(request.headers, request.body)
    return HttpResponse(body, content_type=content_type, status=status)


# This also runs at login, so that two tabs cannot create different ids at the same time.
@receiver(auth.user_logged_in)
def ensure_jti(request, **kwargs):
    return request.session.setdefault("live_jti", secrets.token_hex(16))


def token(request):
    if not request.user.is_authenticated:
        return HttpResponse(status=401)
    signed = live.token(request.user.pk, claims={"jti": ensure_jti(request)})
    return HttpResponse(signed, headers={"Cache-Control": "no-store"})


def revoke_login(jti):
    transaction.on_commit(partial(live.call, "kleeblatt.token.revoke", jti))


@require_POST
@transaction.atomic
def logout(request):
    jti = request.session.get("live_jti")
    auth.logout(request)
    if jti:
        revoke_login(jti)
    return HttpResponse(status=204)


urlpatterns = [
    path("api/live", authorize),
    path("api/token", token),
    path("api/logout", logout),
]
