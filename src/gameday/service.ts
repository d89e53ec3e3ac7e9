import { AgentClient, refusalStatus } from '../cli/client/agent-client.ts';
import { SwarmApi } from '../cli/client/swarm-api.ts';
import { CliError } from '../cli/error.ts';
import { GAMEDAY_LEASE_LABEL, GAMEDAY_SERVICE } from '../model/fault-names.ts';

const COUNTER_LABEL = 'shoal.gameday.writes';
const WRITE_TIMEOUT_MS = 5_000;
const TARGET_PORT = 8080;

/**
 * The one object that a game day creates. Its tasks answer the requests, its label takes the writes, and its name
 * excludes a second run.
 */
export class GamedayService {
  readonly id: string;
  /** Published; absent if it has no tasks. */
  readonly port: number | undefined;
  readonly #api: SwarmApi;
  #acknowledged = 0;

  private constructor(socketPath: string, id: string, port: number | undefined) {
    this.#api = new SwarmApi(new AgentClient(socketPath, WRITE_TIMEOUT_MS), { isQuiet: true });
    this.id = id;
    this.port = port;
  }

  /** @param leaseMs The managers remove the service after this time without a write. */
  static async create(
    client: AgentClient,
    hasTasks: boolean,
    leaseMs: number,
  ): Promise<GamedayService> {
    const api = new SwarmApi(client, { isQuiet: true });
    const spec = {
      Name: GAMEDAY_SERVICE,
      Labels: { [GAMEDAY_LEASE_LABEL]: `${Math.ceil(leaseMs / 1000)}s` },
      TaskTemplate: {
        ContainerSpec: {
          Image: 'host',
          // The default user is enough for this command, wherever Shoal and Node are installed.
          Command: ['shoal', 'hello', String(TARGET_PORT)],
        },
        RestartPolicy: { Condition: 'any', Delay: 1e8 },
      },
      Mode: hasTasks ? { Global: {} } : { Replicated: { Replicas: 0 } },
      EndpointSpec: { Ports: hasTasks ? [{ Protocol: 'tcp', TargetPort: TARGET_PORT }] : [] },
    };
    const id = await api.createService(spec).catch((error) => {
      if (refusalStatus(error) !== 409) throw error;
      throw new CliError(
        error.detail,
        `another game day is running or still ending: wait, or run 'docker service rm ${GAMEDAY_SERVICE}'`,
      );
    });
    const { Endpoint } = await api.service(id);
    return new GamedayService(client.socketPath, id, Endpoint?.Ports?.[0]?.PublishedPort);
  }

  /** Increments the counter. One call at a time. @returns The number of acknowledged writes that it lacked. */
  async write(): Promise<number> {
    const service = await this.#api.service(this.id);
    const { Labels } = service.Spec;
    const found = Number(Labels?.[COUNTER_LABEL] ?? 0);
    await this.#api.updateService(service, {
      ...service.Spec,
      Labels: { ...Labels, [COUNTER_LABEL]: String(found + 1) },
    });
    // The update names the version that was read, so that read was not stale.
    const lost = Math.max(0, this.#acknowledged - found);
    this.#acknowledged = found + 1;
    return lost;
  }

  remove(): Promise<void> {
    return this.#api.remove('services', this.id);
  }
}
