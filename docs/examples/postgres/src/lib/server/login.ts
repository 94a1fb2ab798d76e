// src/lib/server/login.ts
import {sql} from "./db";

export type Login = {username: string; jti: string};

export async function logIn(request: Request) {
  // Replace this line with your check of the user's credentials.
  if (process.env.DEMO_LOGIN !== "yes") return new Response("no demo login", {status: 403});

  const {username} = await request.json();
  const [login] = await sql`INSERT INTO logins (username) VALUES (${username}) RETURNING cookie`;
  const secure = new URL(request.url).hostname === "localhost" ? "" : "; Secure";
  const cookie = `login=${login.cookie}; Path=/; HttpOnly; SameSite=Lax${secure}`;
  return Response.json(null, {headers: {"Set-Cookie": cookie}});
}

export async function findLogin(request: Request): Promise<Login | undefined> {
  const cookie = request.headers.get("Cookie")?.match(/(?:^|; )login=([^;]+)/)?.[1] ?? "";
  const [login] = await sql<Login[]>`SELECT username, jti FROM logins WHERE cookie = ${cookie}`;
  return login;
}

export async function logOut({jti}: Login) {
  await sql`DELETE FROM logins WHERE jti = ${jti}`;
  return Response.json(null);
}
