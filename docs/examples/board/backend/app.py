"""The board's HTTP API and its assistant. Run it with `uvicorn backend.app:app`."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Any, Literal

from fastapi import Depends, FastAPI, Header, HTTPException, Path
from fastapi.staticfiles import StaticFiles
from pydantic import BaseModel, Field
from sqlalchemy.ext.asyncio import AsyncSession

import kleeblatt

from . import model
from .database import is_member, members, read_board, tasks
from .live import make_token, relay, session
from .relay import Change

app = FastAPI(lifespan=relay.lifespan)


async def current_user(x_user: Annotated[str, Header()] = "") -> str:
    """A stand-in for your login. It believes the page, so it works only if DEMO_LOGIN is set."""
    if not x_user or not os.environ.get("DEMO_LOGIN"):
        raise HTTPException(401, "Sign in first.")
    return x_user


User = Annotated[str, Depends(current_user)]
Id = Annotated[int, Path(ge=0, lt=10**9)]
Name = Annotated[str, Path(pattern="^[a-z]{1,20}$")]


class NewTask(BaseModel):
    title: str = Field(min_length=1, max_length=200)


class Move(BaseModel):
    stage: Literal["planned", "doing", "done"]


async def require_member(db: AsyncSession, board: int, user: str) -> None:
    if not await is_member(db, board, user):
        raise HTTPException(403, "You are not a member of this board.")


@asynccontextmanager
async def change_board(board: int, user: str) -> AsyncIterator[Change]:
    async with relay.change(f"app.board.{board}") as change:
        await require_member(change.db, board, user)
        yield change


@app.get("/api/token")
async def get_token(user: User) -> str:
    return make_token(user)


@app.get("/api/nodes")
async def get_nodes() -> list[str]:
    return os.environ.get("PUBLIC_NODES", os.environ["NODES"]).split()


@app.get("/api/boards/{board}")
async def load_board(board: Id, user: User) -> dict[str, Any]:
    async with relay.snapshot(f"app.board.{board}") as (db, version):
        await require_member(db, board, user)
        return {"version": version, "state": await read_board(db, board)}


@app.post("/api/boards/{board}/tasks")
async def add_task(board: Id, task: NewTask, user: User) -> None:
    async with change_board(board, user) as change:
        insert = tasks.insert().values(board=board, title=task.title, author=user)
        row = (await change.db.execute(insert.returning(tasks))).one()
        change.args = [row.id, row._asdict()]


@app.patch("/api/boards/{board}/tasks/{task}")
async def move_task(board: Id, task: Id, move: Move, user: User) -> None:
    async with change_board(board, user) as change:
        update = tasks.update().filter_by(board=board, id=task).values(stage=move.stage)
        row = (await change.db.execute(update.returning(tasks))).first()
        if row is None:
            raise HTTPException(404, "This task has been deleted.")
        change.args = [task, row._asdict()]


@app.delete("/api/boards/{board}/tasks/{task}")
async def delete_task(board: Id, task: Id, user: User) -> None:
    async with change_board(board, user) as change:
        await change.db.execute(tasks.delete().filter_by(board=board, id=task))
        change.args = [task, None]


@app.put("/api/boards/{board}/members/{name}")
async def add_member(board: Id, name: Name, user: User) -> None:
    async with change_board(board, user) as change:
        if not await is_member(change.db, board, name):
            await change.db.execute(members.insert().values(board=board, name=name))


@app.delete("/api/boards/{board}/members/{name}")
async def remove_member(board: Id, name: Name, user: User) -> None:
    if name == user:
        raise HTTPException(409, "Another member has to remove you.")
    async with change_board(board, user) as change:
        await change.db.execute(members.delete().filter_by(board=board, name=name))
        change.recheck = [name]


@session.procedure("app.api.chat", resumable=True, invoke="roundrobin", concurrency=100)
async def chat(request: dict[str, Any]) -> AsyncIterator[str]:
    board = int(request["board"])
    async with relay.snapshot(f"app.board.{board}") as (db, _):
        if not await is_member(db, board, kleeblatt.current_call().caller_authid or ""):
            raise kleeblatt.WampError("app.error.not_a_member", "You are not a member of this board.")
        state = await read_board(db, board)
    question = "".join(part.get("text", "") for part in request["messages"][-1]["parts"])
    async for token in model.generate(question, state):
        yield token


app.mount("/", StaticFiles(directory="dist", html=True, check_dir=False))
