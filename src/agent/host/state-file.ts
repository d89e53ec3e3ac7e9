import * as z from 'zod';
import { writeFileAtomically } from '../../base/io/atomic-file.ts';
import { readTextIfAny } from '../../base/io/read-or-empty.ts';
import { parseJson } from '../../base/json.ts';
import { PreflightError } from '../../model/preflight-error.ts';
import { createProblem } from '../../model/problem-texts.ts';

/** Name in the data folder. */
export const STATE_FILE = 'agent.json';

const hostPort = z.object({ address: z.string(), port: z.number().int() });

const attachment = z.object({
  /** The managers assign this id. */
  id: z.string(),
  networkId: z.string(),
  networkName: z.string(),
  target: z.discriminatedUnion('kind', [
    z.object({ kind: z.literal('netns'), path: z.string() }),
    z.object({ kind: z.literal('pid'), pid: z.number().int() }),
    z.object({ kind: z.literal('host') }),
    z.object({ kind: z.literal('tap'), name: z.string() }),
  ]),
  /** Set for a TAP: see `GuestLinks.gateways`. */
  gateways: z.array(z.string()).optional(),
  /** `device:inode` of the namespace; detects a reused path or pid. */
  netnsId: z.string(),
  ifname: z.string(),
  addresses: z.array(z.string()),
  mac: z.string(),
  name: z.string(),
  aliases: z.array(z.string()),
  createdAtMs: z.number(),
  container: z.string().optional(),
  /** The container's `--dns`. */
  nameServers: z.array(z.string()).optional(),
  /** The container's search domains, which replace the host's. */
  search: z.array(z.string()).optional(),
});

export const swarmSchema = z.object({
  listen: hostPort,
  advertise: hostPort,
  dataPathAddress: z.string(),
  /** Known managers; includes this node if it is one. */
  managers: z.array(hostPort),
  manager: z.boolean(),
  /** The advertised address is not one of this host's, such as a NAT address. It is never updated automatically. */
  advertiseGiven: z.boolean().optional(),
  /** Where the advertised address belongs, unless `advertiseGiven`. Another address is advertised only while this one has no successor. */
  home: z
    .object({
      interfaceName: z.string(),
      /** The latest address there. It identifies the interface after a change of names. */
      address: z.string(),
      /** The operator chose it. */
      isExplicit: z.boolean(),
      /** Set if the data path has an address of its own. */
      dataPathInterface: z.string().optional(),
    })
    .optional(),
});

const schema = z.object({
  schema: z.literal(1),
  /** Present while the node is in a swarm. */
  swarm: swarmSchema.optional(),
  attachments: z.array(attachment).max(4096),
  /** Discovery groups of the classic Swarm: the node's address in each, by token. */
  discovery: z.record(z.string(), z.string()).optional(),
});

export type AgentState = z.infer<typeof schema>;
export type SavedAttachment = z.infer<typeof attachment>;
export type SavedSwarm = NonNullable<AgentState['swarm']>;

const EMPTY: AgentState = { schema: 1, attachments: [] };

/** The agent's own state in `agent.json`: its swarm and its attachments. */
export class StateFile {
  readonly #path: string;
  #state: AgentState;

  /** @throws PreflightError if the file exists but is corrupt. Starting without it would lose the swarm. */
  constructor(path: string) {
    const text = readTextIfAny(path);
    const state = text === undefined ? EMPTY : schema.safeParse(parseJson(text)).data;
    if (state === undefined)
      throw new PreflightError(
        { code: 'PREFLIGHT_DATA_DIR' },
        createProblem('requirement/state_file', { path }),
      );
    this.#path = path;
    this.#state = state;
  }

  get swarm(): SavedSwarm | undefined {
    return this.#state.swarm;
  }

  get attachments(): readonly SavedAttachment[] {
    return this.#state.attachments;
  }

  get discovery(): Readonly<Record<string, string>> {
    return this.#state.discovery ?? {};
  }

  /** `undefined` also removes the discovery groups. */
  setSwarm(swarm: SavedSwarm | undefined): void {
    const { swarm: _, discovery: __, ...rest } = this.#state;
    this.#save(swarm === undefined ? rest : { ...this.#state, swarm });
  }

  setDiscovery(discovery: Readonly<Record<string, string>>): void {
    this.#save({ ...this.#state, discovery });
  }

  setAttachments(attachments: readonly SavedAttachment[]): void {
    this.#save({ ...this.#state, attachments: [...attachments] });
  }

  #save(state: AgentState): void {
    writeFileAtomically(this.#path, `${JSON.stringify(state, null, 1)}\n`);
    this.#state = state;
  }
}
