import {SignedOut} from "kleeblatt";

export type Membership = {id: number; room: string};

export async function getJson(path: string) {
  const response = await fetch(path, {cache: "no-store"});
  if (response.status === 401) throw new SignedOut();
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}
