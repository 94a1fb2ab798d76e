from django.contrib import auth
from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import include, path

from .events import notify
from .models import Message


def login(request: HttpRequest) -> HttpResponse:
    auth.login(request, User.objects.create(pk=1, username="ann"))
    return HttpResponse()


def greet(request: HttpRequest) -> HttpResponse:
    notify(request.user, "hello")
    return HttpResponse()


def messages(request: HttpRequest, room: str) -> HttpResponse:
    return JsonResponse([message.text for message in Message.objects.filter(room=room)], safe=False)


urlpatterns = [
    path("", include("rooms.live")),
    path("login", login),
    path("greet", greet),
    path("api/rooms/<room>", messages),
]
