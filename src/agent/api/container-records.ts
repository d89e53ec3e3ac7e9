import { existsSync, renameSync } from 'node:fs';
import * as z from 'zod';
import { writeFileAtomically } from '../../base/io/atomic-file.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { parseJson } from '../../base/json.ts';

/** User containers on overlay networks, per node. */
export const CONTAINERS_MAX = 1024;

const json = z.record(z.string(), z.unknown());

const ports = z.array(
  z.object({
    protocol: z.enum(['tcp', 'udp']),
    targetPort: z.number().int(),
    publishedPort: z.number().int(),
  }),
);

const containerRecord = z.object({
  id: z.string(),
  name: z.string(),
  /** `sandbox` is absent if the container was created on the engine's own networks and connected later. */
  sandbox: z
    .object({
      name: z.string(),
      said: z.object({ config: json, host: json }),
      endpoints: json,
      /** Stands for the container's id in a sandbox that was created first. */
      token: z.string().optional(),
    })
    .optional(),
  ports,
  /** `ports` as published while the container runs, with port 0 replaced by the allocated one. */
  bound: ports.optional(),
  /** The container's resolv.conf, if it was replaced, and its previous content. */
  resolver: z.object({ path: z.string(), before: z.string() }).optional(),
  /** Requested overlay networks. */
  wishes: z.array(
    z.object({
      networkId: z.string(),
      networkName: z.string(),
      aliases: z.array(z.string()),
      ip: z.string().optional(),
    }),
  ),
});

export type ContainerRecord = z.infer<typeof containerRecord>;
export type RequestedNetwork = ContainerRecord['wishes'][number];

const schema = z.object({ schema: z.literal(1), containers: z.array(containerRecord) });

/** Overlay networks and ports of user containers, which the engine does not know. */
export class ContainerRecords {
  readonly #path: string;
  readonly #records = new Map<string, ContainerRecord>();

  /** @param onDamage Called if the file is corrupt. It gets the suffix `.damaged` then: containers lose their overlays. */
  constructor(path: string, onDamage: () => void) {
    this.#path = path;
    if (!existsSync(path)) return;
    const parsed = schema.safeParse(parseJson(readOrEmpty(path)));
    if (!parsed.success) {
      renameSync(path, `${path}.damaged`);
      onDamage();
    }
    for (const record of parsed.data?.containers ?? []) this.#records.set(record.id, record);
  }

  get size(): number {
    return this.#records.size;
  }

  all(): readonly ContainerRecord[] {
    return [...this.#records.values()];
  }

  get(id: string): ContainerRecord | undefined {
    return this.#records.get(id);
  }

  set(record: ContainerRecord): void {
    this.#records.set(record.id, record);
    this.#save();
  }

  delete(id: string): void {
    if (this.#records.delete(id)) this.#save();
  }

  #save(): void {
    const text = JSON.stringify({ schema: 1, containers: this.all() }, null, 1);
    writeFileAtomically(this.#path, `${text}\n`);
  }
}
