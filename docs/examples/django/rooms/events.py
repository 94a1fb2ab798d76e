# rooms/events.py
import json

from django.db import connection


def notify(user, text):
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT kleeblatt.publish('app.user.' || kleeblatt.uri_component(%s::text), %s::jsonb)",
            [user.pk, json.dumps([text])],
        )


def revoke_login(jti):
    with connection.cursor() as cursor:
        cursor.execute("SELECT kleeblatt.revoke_token(%s::text)", [jti])
