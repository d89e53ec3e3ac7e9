import * as z from 'zod';
import { parseJson } from '../../base/json.js';
import type { NodeId } from '../../model/swarm-model.js';
import { nodeIdSchema } from '../../model/value-schemas.js';

/** Content of a raft member's `context`. */
export interface MemberContext {
  readonly nodeId: NodeId;
  /** `host:port` of the control port when the context was written. */
  readonly address: string;
}

const schema: z.ZodType<MemberContext> = z.object({
  nodeId: nodeIdSchema,
  address: z.string().max(300),
});

export function formatMemberContext(context: MemberContext): string {
  return JSON.stringify({ nodeId: context.nodeId, address: context.address });
}

/** Returns `undefined` if malformed. */
export function parseMemberContext(text: string): MemberContext | undefined {
  return schema.safeParse(parseJson(text)).data;
}
