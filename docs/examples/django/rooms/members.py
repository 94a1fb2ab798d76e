# rooms/members.py
from functools import partial

from django.db import transaction
from kleeblatt import uri_component

from .live import live
from .models import Membership


def announce_removal(room, user):
    try:
        live.recheck(user.pk, wait=False)
    finally:
        live.publish(
            f"app.room.{uri_component(room)}",
            f"{user} has left",
            options={"exclude_authid": [str(user.pk)]},  # The removed user does not get this event.
        )


def remove_member(room, user):
    Membership.objects.filter(room=room, user=user).delete()
    transaction.on_commit(partial(announce_removal, room, user))
