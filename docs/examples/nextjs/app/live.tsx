// app/live.tsx
"use client";
import {uriComponent} from "kleeblatt";
import {KleeblattProvider, useSync} from "kleeblatt/react";
import {getJson, type Membership} from "@/lib/api";

const urls = process.env.NEXT_PUBLIC_LIVE_URL!.split(",");

function fetchToken() {
  return getJson("/api/live");
}

export function Live({user}: {user: string}) {
  return (
    <KleeblattProvider urls={urls} user={user} auth={{ticket: fetchToken}}>
      <Rooms user={user} />
    </KleeblattProvider>
  );
}

function Rooms({user}: {user: string}) {
  async function load() {
    return {state: await getJson("/api/rooms")};
  }

  const {state} = useSync<Membership[]>(`app.user.${uriComponent(user)}`, {load});
  // Removing the user ends the subscription of that Room. If the user is added again, the new
  // membership has another id, so React mounts a new Room, which subscribes again.
  return state?.map((membership) => <Room key={membership.id} id={membership.room} />);
}

function Room({id}: {id: string}) {
  async function load() {
    return {state: await getJson(`/api/rooms/${id}`)};
  }

  const {state, status} = useSync<string[]>(`app.room.${uriComponent(id)}`, {load});
  return (
    <ul aria-label={id} className={status}>
      {state?.map((text, i) => (
        <li key={i}>{text}</li>
      ))}
    </ul>
  );
}
