// src/lib/server/api.ts
import {createBackend} from "kleeblatt/server";
import {addMessage, dismissNotification, getMessages, getOverview, isMember} from "./chat";
import {findLogin, logIn, logOut, type Login} from "./login";

const live = createBackend({
  tokenSecret: process.env.LIVE_TOKEN_SECRET,
  httpSecret: process.env.LIVE_HTTP_SECRET,
});

// The handler verifies the node's signature, and denies everything that is not listed.
const authorize = live.handler({
  allow: {
    "app.room.:room": {subscribe: isMember},
    "app.room.:room.typing": {
      subscribe: isMember,
      publish: isMember,
      disclose: true, // The node adds the publisher's name to each event.
      cache: true, // The node reuses a grant, instead of asking for each event.
    },
  },
});

async function getToken({username, jti}: Login) {
  const token = await live.token(username, {claims: {jti}});
  return Response.json({username, token}, {headers: {"Cache-Control": "no-store"}});
}

export async function handleApi(request: Request): Promise<Response> {
  const route = `${request.method} ${new URL(request.url).pathname}`;
  if (route === "POST /api/live") return authorize(request);
  if (route === "POST /api/login") return logIn(request);

  const login = await findLogin(request);
  if (!login) return new Response("not logged in", {status: 401});
  if (route === "GET /api/token") return getToken(login);
  if (route === "POST /api/logout") return logOut(login);
  if (route === "GET /api/overview") return getOverview(login.username);
  if (route === "POST /api/dismiss") return dismissNotification(request, login.username);
  if (route === "GET /api/messages") return getMessages(request, login.username);
  if (route === "POST /api/messages") return addMessage(request, login.username);
  return new Response("no such route", {status: 404});
}
