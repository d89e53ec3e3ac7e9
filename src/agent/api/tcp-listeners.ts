import { networkInterfaces } from 'node:os';
import {
  type ApiServer,
  admitCredential,
  admitUnlisted,
  type TcpListener,
  type TlsMaterial,
} from '../../api/index.ts';
import { errorMessage } from '../../base/error.ts';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { CLIENT_NAME, type Manager, RESTRICTED_NAME } from '../../control/index.ts';
import { formatDockerWarning } from '../../model/warnings.ts';
import type { AgentConfig, ApiTls } from '../host/config.ts';
import type { Log } from '../host/log.ts';
import type { Reloader } from '../host/reloader.ts';
import { useTlsFiles } from '../host/tls-files.ts';
import type { OwnNode } from '../swarm/swarm-view.ts';

const DAY_MS = 86_400_000;
const CERTIFICATE_LIFE_MS = 90 * DAY_MS;

export interface TcpListenerOptions {
  readonly api: ApiServer;
  readonly config: AgentConfig;
  readonly node: OwnNode;
  readonly log: Log;
  readonly reloader: Reloader;
}

/** The warning that `docker info` prints for an API without TLS, in Docker's words. */
export function tcpWarnings({ tcpAddress }: AgentConfig): string[] {
  if (tcpAddress === undefined) return [];
  const { host, port } = tcpAddress;
  return [
    formatDockerWarning(
      `API is accessible on http://${host}:${port} without encryption.
         Access to the remote API is equivalent to root access on the host.`,
      'status_report',
    ),
  ];
}

/**
 * Opens the configured TCP listeners of the Docker API, which `ApiServer` closes.
 *
 * @returns Stops the renewal of certificates.
 */
export async function openTcpListeners(options: TcpListenerOptions): Promise<() => void> {
  const { api, config, log } = options;
  if (config.tcpAddress !== undefined) {
    await api.openTcp(config.tcpAddress, 'none');
    log.warn(
      config.tcpAddress,
      'Docker API listens without TLS: any client gets root access to this host',
    );
  }
  if (config.tls === undefined) return () => undefined;
  const { address, files } = config.tls;
  const listener = await api.openTcp(address, 'tls');
  log.info({ ...address, port: listener.port }, 'Docker API listens with mutual TLS');
  return configureTls(options, files, listener);
}

/**
 * Configures mutual TLS on a listener.
 *
 * @param files Certificate, key and client CA, read again at each reload; `undefined`: use the swarm's CA, with automatic renewal.
 * @returns Stops the renewal.
 * @throws ConfigError if the files are invalid.
 */
export function configureTls(
  options: Omit<TcpListenerOptions, 'api'>,
  files: ApiTls['files'],
  listener: Pick<TcpListener, 'useTls'>,
): () => void {
  const identify = identifyClients(options.node, files === undefined);
  const use = (material: TlsMaterial) => listener.useTls({ ...material, identify });
  if (files === undefined) return useSwarmCa(options, use);
  useTlsFiles(files, use);
  return options.reloader.handle([], () => useTlsFiles(files, use));
}

/** Issues server certificates from the swarm's CA, which only a manager can do. */
function useSwarmCa(
  { config, node, log }: Omit<TcpListenerOptions, 'api'>,
  use: (material: TlsMaterial) => void,
): () => void {
  let isStopped = false;
  let issuedAtMs = 0;
  const renew = (manager: Manager | undefined = node.active?.manager) => {
    if (manager === undefined || isStopped) return;
    issuedAtMs = Date.now();
    issueMaterial(manager, config).then(use, (error) =>
      log.error({ error: errorMessage(error) }, 'issuing the API certificate failed'),
    );
  };
  node.onManager((manager) => {
    renew(manager);
    manager.onChange((changes) => {
      if (changes.some(({ table }) => table === 'secrets')) renew(manager);
    });
  });
  // Compares wall-clock times, because a timer would not follow a step of the clock.
  const stopChecks = addHousekeeping(() => {
    const ageMs = Date.now() - issuedAtMs;
    if (ageMs < 0 || ageMs >= DAY_MS) renew();
  });
  renew();
  return () => {
    isStopped = true;
    stopChecks();
  };
}

async function issueMaterial(manager: Manager, config: AgentConfig): Promise<TlsMaterial> {
  const interfaces = Object.values(networkInterfaces()).flatMap((all) => all ?? []);
  const addresses = interfaces.map(({ address }) => address.split('%', 1)[0] ?? '');
  const material = await manager.apiCertificate({
    use: 'server',
    name: config.hostname,
    names: [...new Set([config.hostname, 'localhost'])],
    addresses: [...new Set(['127.0.0.1', '::1', ...addresses])],
    lifeMs: CERTIFICATE_LIFE_MS,
  });
  return { ...material, caPem: material.caPem + (await manager.restrictedRoots()) };
}

/** A manager that is starting, locked or damaged knows neither its swarm's id nor what was revoked. */
const isStoreClosed = ({ state, isManagerStarting }: ReturnType<OwnNode['describe']>) =>
  isManagerStarting === true || state === 'locked' || state === 'error';

/** @param isSwarmCa Nodes have certificates of that CA too, so only those issued to clients count. */
function identifyClients(node: OwnNode, isSwarmCa: boolean): NonNullable<TlsMaterial['identify']> {
  const findManager = () => node.active?.manager;
  return async (socket, certificate) => {
    // The attributes are not escaped here, and one that is repeated is an array.
    const subject: Record<string, unknown> = { ...certificate.toLegacyObject().subject };
    const { O, OU, UID: id } = subject;
    const isOwn = O !== undefined && O === findManager()?.group.clusterId;
    const isListed = (OU === CLIENT_NAME || OU === RESTRICTED_NAME) && typeof id === 'string';
    if (isListed && (isOwn || isStoreClosed(node.describe()))) {
      const from = socket.remoteAddress ?? '';
      return admitCredential(socket, { id, kind: 'certificate', from }, findManager);
    }
    if (!isSwarmCa) return OU === RESTRICTED_NAME ? undefined : admitUnlisted(socket, certificate);
    if (!isOwn || OU !== CLIENT_NAME || id !== undefined) return undefined;
    return admitUnlisted(socket, certificate, () => findManager()?.trusts(certificate) ?? true);
  };
}
