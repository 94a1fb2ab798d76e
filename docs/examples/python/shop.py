from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel

import kleeblatt

session = kleeblatt.Session(["ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"], wait=True)


class Order(BaseModel):
    number: int
    quantity: int


@session.procedure("com.shop.price", invoke="roundrobin")
async def price(order: dict[str, int]) -> int:
    return 250 * Order.model_validate(order).quantity


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with session:
        yield
        await session.drain()


app = FastAPI(lifespan=lifespan)


@app.post("/orders")
async def create_order(order: Order) -> dict[str, int]:
    cents = await session.call("com.shop.price", order, idempotent=True, timeout=15)
    await session.publish("com.shop.orders", order.number, timeout=15)
    return {"cents": cents}


@app.exception_handler(kleeblatt.WampError)
async def report(request: Request, error: kleeblatt.WampError) -> JSONResponse:
    return JSONResponse({"error": error.uri}, 504 if isinstance(error, TimeoutError) else 502)
