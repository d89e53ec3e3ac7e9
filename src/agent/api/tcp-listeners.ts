import type { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import type { ApiServer, TcpListener, TlsMaterial } from '../../api/index.js';
import { errorMessage } from '../../base/error.js';
import { CLIENT_NAME, type Manager } from '../../control/index.js';
import { type AgentConfig, type ApiTls, ConfigError } from '../host/config.js';
import type { Log } from '../host/log.js';
import type { Reloader } from '../host/reloader.js';
import type { OwnNode } from '../swarm/swarm-view.js';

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
    `WARNING: API is accessible on http://${host}:${port} without encryption.
         Access to the remote API is equivalent to root access on the host.`,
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
  if (files === undefined) return useSwarmCa(options, (material) => listener.useTls(material));
  useFiles(files, listener);
  return options.reloader.handle([], () => useFiles(files, listener));
}

function useFiles(
  files: NonNullable<ApiTls['files']>,
  listener: Pick<TcpListener, 'useTls'>,
): void {
  const read = (path: string) => readFileSync(path, 'utf8');
  try {
    listener.useTls({ certPem: read(files.cert), keyPem: read(files.key), caPem: read(files.ca) });
  } catch (error) {
    throw new ConfigError(
      { code: 'CONFIG_INVALID', key: 'tls-cert' },
      `invalid certificate files of the API: ${errorMessage(error)}`,
    );
  }
}

/** Issues server certificates from the swarm's CA, which only a manager can do. */
function useSwarmCa(
  { config, node, log }: Omit<TcpListenerOptions, 'api'>,
  use: (material: TlsMaterial) => void,
): () => void {
  let isStopped = false;
  const renew = (manager: Manager | undefined = node.active?.manager) => {
    if (manager === undefined || isStopped) return;
    issueMaterial(manager, config, (certificate) => isClient(certificate, node)).then(
      use,
      (error) => log.error({ error: errorMessage(error) }, 'issuing the API certificate failed'),
    );
  };
  node.onManager((manager) => {
    renew(manager);
    manager.onChange((changes) => {
      if (changes.some(({ table }) => table === 'secrets')) renew(manager);
    });
  });
  const timer = setInterval(() => renew(), DAY_MS);
  timer.unref();
  renew();
  return () => {
    isStopped = true;
    clearInterval(timer);
  };
}

async function issueMaterial(
  manager: Manager,
  config: AgentConfig,
  accepts: (certificate: X509Certificate) => boolean,
): Promise<TlsMaterial> {
  const interfaces = Object.values(networkInterfaces()).flatMap((all) => all ?? []);
  const addresses = interfaces.map(({ address }) => address.split('%', 1)[0] ?? '');
  const material = await manager.apiCertificate({
    use: 'server',
    name: config.hostname,
    names: [...new Set([config.hostname, 'localhost'])],
    addresses: [...new Set(['127.0.0.1', '::1', ...addresses])],
    lifeMs: CERTIFICATE_LIFE_MS,
  });
  return { ...material, accepts };
}

/** Whether this swarm issued the certificate to an API client. Nodes have certificates of the same CA. */
function isClient(certificate: X509Certificate, node: OwnNode): boolean {
  const manager = node.active?.manager;
  const lines = certificate.subject.split('\n');
  return (
    manager !== undefined &&
    lines.includes(`OU=${CLIENT_NAME}`) &&
    lines.includes(`O=${manager.group.clusterId}`)
  );
}
