"""The backend's connection to the cluster: its session, the users' tokens and their rights."""

import os
import re
import time
from pathlib import Path

import jwt
from sqlalchemy.ext.asyncio import AsyncSession

import kleeblatt

from .database import engine, is_member
from .relay import Relay

SECRETS = Path(os.environ.get("SECRETS", "secrets"))
login = kleeblatt.Scram("backend", (SECRETS / "backend.password").read_text())
session = kleeblatt.Session(os.environ["NODES"].split(), auth=login, background=True)
relay = Relay(engine, session)


def make_token(user: str) -> str:
    claims = {"iss": "app", "aud": "kleeblatt", "sub": user, "exp": int(time.time()) + 900}
    return jwt.encode(claims, (SECRETS / "token.secret").read_text())


@relay.authorizer
async def is_allowed(db: AsyncSession, user: str, action: str, uri: str) -> bool:
    topic = re.fullmatch(r"app\.board\.([0-9]{1,9})(\.cursors)?", uri)
    if topic and (action == "subscribe" or (action == "publish" and topic[2])):
        return await is_member(db, int(topic[1]), user)
    return False
