import { createHash } from 'node:crypto';
import { inspect } from 'node:util';
import type { Logger } from '../../../src/base/logger.ts';
import type { RecordMember } from '../../../src/gossip/core/record-core.ts';
import { RecordPlane, type RecordPlaneConfig } from '../../../src/gossip/io/record-plane.ts';

const quiet = () => {};
export const log: Logger = {
  debug: quiet,
  info: quiet,
  warn: quiet,
  error: (detail, message) => process.stderr.write(`${message}: ${inspect(detail)}\n`),
};

export const seedOf = (id: string) => createHash('sha256').update(id).digest();

export async function openPlane(
  id: string,
  port = 0,
  more: Partial<RecordPlaneConfig> = {},
): Promise<RecordPlane> {
  return RecordPlane.open({
    self: id,
    seed: seedOf(id),
    bindAddress: '127.0.0.1',
    port,
    log,
    ...more,
  });
}

/** Record planes on the loopback interface. Tests set their members. */
export class Planes {
  readonly byId = new Map<string, RecordPlane>();

  async add(...ids: string[]): Promise<void> {
    for (const id of ids) this.byId.set(id, await openPlane(id));
  }

  get(id: string): RecordPlane {
    const plane = this.byId.get(id);
    if (plane === undefined) throw new Error(`no plane ${id}`);
    return plane;
  }

  /** Passes the members to all planes. Members of other groups are dead. */
  setMembers(groupOf: (id: string) => number = () => 0): void {
    const admitted = new Map([...this.byId].map(([id, { peerId }]) => [id, peerId]));
    for (const [id, plane] of this.byId) {
      const members = [...this.byId].map(
        ([other, { port }]): RecordMember => ({
          id: other,
          address: '127.0.0.1',
          port,
          state: groupOf(other) === groupOf(id) ? 'alive' : 'dead',
        }),
      );
      plane.setAdmitted(admitted);
      plane.setMembers(members);
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.byId.values()].map((plane) => plane.close()));
  }
}

export const text = (value: Uint8Array | undefined) =>
  value === undefined ? undefined : Buffer.from(value).toString();

export function valueAt(plane: RecordPlane, topic: string, owner: string, key: string) {
  const record = plane.records.entries(topic).find((r) => r.owner === owner && r.key === key);
  return text(record?.value);
}
