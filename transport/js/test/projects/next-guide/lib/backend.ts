// The application around the guide's code. Its login is only a cookie with the user's name.
import {cookies} from "next/headers";
import postgres from "postgres";

export const sql = postgres();

export async function getLogin() {
  const user = (await cookies()).get("user")?.value ?? "";
  const [row] = await sql`SELECT jti FROM logins WHERE member = ${user}`;
  return row ? {user, jti: row.jti as string} : null;
}

export async function endLogin() {
  await sql`DELETE FROM logins WHERE member = ${await requireUser()}`;
}

export async function requireUser() {
  const login = await getLogin();
  if (!login) throw new Error("not signed in");
  return login.user;
}

export async function isMember(room: string, user: string) {
  return (await sql`SELECT 1 FROM members WHERE room = ${room} AND member = ${user}`).length > 0;
}
