// src/routes/api/[...path]/+server.ts
import {handleApi} from "../../../lib/server/api";

export function fallback({request}: {request: Request}) {
  return handleApi(request);
}
