import * as z from 'zod';
import { parseJson } from '../base/json.ts';

const field = z.string().optional();
const loginJson = z.object({
  username: field,
  password: field,
  identitytoken: field,
  registrytoken: field,
  serveraddress: field,
});
export type Login = z.infer<typeof loginJson>;

/** Decodes an `X-Registry-Auth` header. Returns `undefined` if it is malformed. */
export const parseLogin = (auth: string): Login | undefined =>
  loginJson.safeParse(parseJson(Buffer.from(auth, 'base64').toString())).data;
