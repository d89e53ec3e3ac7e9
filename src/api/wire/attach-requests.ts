import * as z from 'zod';
import { findMacProblem } from '../../model/requested-mac.ts';
import { badRequest } from './errors.ts';
import { isAddress, listOf, read, whole, withoutAbsent } from './fields.ts';
import type { AttachRequest, DetachRequest } from './records.ts';

export const ALIASES_MAX = 64;
/** `IFNAMSIZ` is 16, with a terminating zero. */
export const IFNAME_BYTES_MAX = 15;

const pid = whole.refine((value) => value > 0 && value <= 0x7fff_ffff, 'expected a process id');
const path = z.string().regex(/^\/[^\0]*$/, 'expected an absolute path');
const tapName = z
  .string()
  .regex(/^\w[\w.-]{0,14}$/, "expected a TAP name of 1 to 15 letters, digits, '_', '.' and '-'")
  .refine(
    (name) => !/^(?:shoal|sh[vt][0-9a-f]{12})/.test(name),
    "expected a TAP name that is not reserved for Shoal's own interfaces",
  );

const attachBody = z.object({
  network: z.string().min(1, 'expected the name or id of a network'),
  target: z.discriminatedUnion('kind', [
    z.object({ kind: z.literal('netns'), path }),
    z.object({ kind: z.literal('pid'), pid }),
    z.object({ kind: z.literal('host') }),
    z.object({ kind: z.literal('tap'), name: tapName }),
  ]),
  mac: z.string().toLowerCase().nullish(),
  ip: z.string().refine(isAddress, 'expected an IP address').nullish(),
  name: z.string().min(1).max(253).nullish(),
  aliases: listOf(z.string().min(1).max(253), ALIASES_MAX),
  egress: z.boolean().nullish(),
  ifname: z
    .string()
    .regex(
      new RegExp(`^[^\\s/:\\0]{1,${IFNAME_BYTES_MAX}}$`),
      `expected an interface name of 1 to ${IFNAME_BYTES_MAX} bytes`,
    )
    .refine((name) => name !== '.' && name !== '..', 'expected an interface name')
    .nullish(),
});

export function readAttach(body: unknown): AttachRequest {
  const attach = read(attachBody, body);
  if (attach.egress === true && attach.target.kind !== 'pid')
    throw badRequest(
      'egress is only available when a process is attached: give a pid as the target, or omit egress',
    );
  const isTap = attach.target.kind === 'tap';
  if (isTap && attach.ifname) throw badRequest('a VM guest names its own interface: omit ifname');
  if (typeof attach.mac === 'string') {
    const problem = isTap ? findMacProblem(attach.mac) : 'mac needs a TAP as the target';
    if (problem !== undefined) throw badRequest(problem);
  }
  return withoutAbsent({ ...attach, egress: attach.egress || undefined });
}

const detachBody = z.object({
  id: z.string().min(1).nullish(),
  network: z.string().min(1).nullish(),
  netns: path.nullish(),
  pid: pid.nullish(),
  host: z.boolean().nullish(),
  tap: tapName.nullish(),
});

export function readDetach(body: unknown): DetachRequest {
  const detach = read(detachBody, body);
  const request = withoutAbsent({ ...detach, host: detach.host || undefined });
  if (Object.keys(request).length === 0) {
    throw badRequest('specify what to detach: an id, a network, a netns, a pid, a tap or the host');
  }
  return request;
}
