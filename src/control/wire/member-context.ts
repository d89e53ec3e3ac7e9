import * as z from 'zod';
import { parseJson } from '../../base/json.ts';
import type { Parsed } from '../../base/parsed.ts';
import { nodeIdSchema } from '../../model/value-schemas.ts';

const schema = z.object({
  nodeId: nodeIdSchema,
  /** `host:port` of the control port when the context was written. */
  address: z.string().max(300),
});

/** Content of a raft member's `context`. */
export type MemberContext = Parsed<typeof schema>;

export function formatMemberContext(context: MemberContext): string {
  return JSON.stringify({ nodeId: context.nodeId, address: context.address });
}

/** Returns `undefined` if malformed. */
export function parseMemberContext(text: string): MemberContext | undefined {
  return schema.safeParse(parseJson(text)).data;
}
