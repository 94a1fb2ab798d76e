// app/api/live/route.ts
import {endLogin, getLogin, isMember} from "@/lib/backend";
import {live} from "@/lib/live";

export async function GET() {
  const login = await getLogin();
  if (!login) return new Response(null, {status: 401});
  const token = await live.token(login.user, {claims: {jti: login.jti}});
  return Response.json(token, {headers: {"Cache-Control": "no-store"}});
}

export async function DELETE() {
  const login = await getLogin();
  await endLogin();
  if (login) await live.call("kleeblatt.token.revoke", [login.jti]);
  return Response.json(null);
}

export const POST = live.handler({allow: {"app.room.:id": (user, {id}) => isMember(id, user)}});
