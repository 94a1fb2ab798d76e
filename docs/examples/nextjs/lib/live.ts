// lib/live.ts
import {createBackend} from "kleeblatt/server";

const {LIVE_URL, LIVE_PASSWORD, LIVE_TOKEN_SECRET, LIVE_HTTP_SECRET} = process.env;
export const live = createBackend({
  url: LIVE_URL?.split(","),
  password: LIVE_PASSWORD,
  tokenSecret: LIVE_TOKEN_SECRET,
  httpSecret: LIVE_HTTP_SECRET,
});
