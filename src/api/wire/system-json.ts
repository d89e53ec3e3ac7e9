import { localSwarmJson, swarmWarnings } from './cluster-json.ts';
import { list } from './go-json.ts';
import type { HostFacts, LocalSwarm, SwarmEvent } from './records.ts';
import { genericResourceJson } from './spec-parts.ts';
import { formatTimeMs, formatTimeNs } from './time.ts';

export const API_VERSION = '1.57';
/** The newest API version that all releases of Shoal serve. Used between nodes, and for requests that name no version. */
export const API_VERSION_COMMON = '1.45';
export const API_VERSION_MIN = '1.24';

/** Go's name by the kernel's name. */
const GO_ARCHITECTURES = new Map([
  ['x86_64', 'amd64'],
  ['aarch64', 'arm64'],
  ['armv7l', 'arm'],
  ['i686', '386'],
]);

/** @param runtime Shown as the Go version. */
export function versionJson(facts: HostFacts, runtime: string) {
  const arch = GO_ARCHITECTURES.get(facts.architecture) ?? facts.architecture;
  const builtAt = formatTimeMs(facts.builtAtMs);
  return {
    Platform: { Name: 'Shoal' },
    Components: [
      {
        Name: 'Engine',
        Version: facts.agentVersion,
        Details: {
          ApiVersion: API_VERSION,
          Arch: arch,
          BuildTime: builtAt,
          Experimental: 'false',
          GitCommit: facts.gitCommit,
          GoVersion: runtime,
          KernelVersion: facts.kernelVersion,
          MinAPIVersion: API_VERSION_MIN,
          Os: 'linux',
        },
      },
    ],
    Version: facts.agentVersion,
    ApiVersion: API_VERSION,
    MinAPIVersion: API_VERSION_MIN,
    GitCommit: facts.gitCommit,
    GoVersion: runtime,
    Os: 'linux',
    Arch: arch,
    KernelVersion: facts.kernelVersion,
    BuildTime: builtAt,
  };
}

const NO_COMMIT = { ID: '', Expected: '' };

/**
 * `GET /info` without an engine. Resource limits are reported as supported: the CLI would print a warning
 * for each missing one.
 */
export function infoJson(
  facts: HostFacts,
  local: LocalSwarm,
  nowMs: number,
  eventStreamsCount: number,
) {
  const warnings = [...facts.warnings, ...swarmWarnings(local)];
  const { cluster } = local;
  return {
    ID: facts.id,
    Containers: 0,
    ContainersRunning: 0,
    ContainersPaused: 0,
    ContainersStopped: 0,
    Images: 0,
    // There is no storage driver. The CLI prints `DriverStatus` all the same.
    Driver: '',
    DriverStatus: [
      ['Data Path Driver', facts.dataPathDriver.name],
      ...(facts.dataPathDriver.reason === ''
        ? []
        : [['Data Path Reason', facts.dataPathDriver.reason]]),
      ['Ingress Driver', facts.ingressDriver.name],
      ['Ingress Reason', facts.ingressDriver.reason],
      ...(local.requiresEncryption ? [['Network Encryption', 'required']] : []),
    ],
    Plugins: { Volume: [], Network: ['overlay'], Authorization: null, Log: [] },
    MemoryLimit: true,
    SwapLimit: true,
    KernelMemoryTCP: true,
    CpuCfsPeriod: true,
    CpuCfsQuota: true,
    CPUShares: true,
    CPUSet: true,
    PidsLimit: true,
    IPv4Forwarding: true,
    BridgeNfIptables: true,
    BridgeNfIp6tables: true,
    Debug: false,
    NFd: 0,
    OomKillDisable: true,
    NGoroutines: 0,
    SystemTime: formatTimeMs(nowMs),
    LoggingDriver: '',
    CgroupDriver: '',
    NEventsListener: eventStreamsCount,
    KernelVersion: facts.kernelVersion,
    OperatingSystem: facts.operatingSystem,
    OSVersion: '',
    OSType: 'linux',
    Architecture: facts.architecture,
    IndexServerAddress: '',
    RegistryConfig: {
      AllowNondistributableArtifactsCIDRs: null,
      AllowNondistributableArtifactsHostnames: null,
      InsecureRegistryCIDRs: [],
      IndexConfigs: {},
      Mirrors: null,
    },
    NCPU: facts.cpuCount,
    MemTotal: facts.memoryBytes,
    GenericResources: list(facts.genericResources)?.map(genericResourceJson) ?? null,
    DockerRootDir: facts.dataDir,
    HttpProxy: '',
    HttpsProxy: '',
    NoProxy: '',
    Name: facts.hostname,
    Labels: Object.entries(facts.labels).map(([key, value]) => `${key}=${value}`),
    ExperimentalBuild: false,
    ServerVersion: facts.agentVersion,
    Runtimes: {},
    DefaultRuntime: '',
    Swarm: localSwarmJson(local),
    LiveRestoreEnabled: false,
    Isolation: '',
    InitBinary: '',
    ContainerdCommit: NO_COMMIT,
    RuncCommit: NO_COMMIT,
    InitCommit: NO_COMMIT,
    SecurityOptions: [],
    ...(cluster && {
      DefaultAddressPools: cluster.defaultAddressPool.map((Base) => ({
        Base,
        Size: cluster.subnetSize,
      })),
    }),
    CDISpecDirs: [],
    Warnings: warnings.length === 0 ? null : warnings,
  };
}

/** A line of `GET /events`. */
export function eventLine(event: SwarmEvent): string {
  const body = JSON.stringify({
    Type: event.kind,
    Action: event.action,
    Actor: { ID: event.id, Attributes: event.attributes },
    scope: 'swarm',
    time: Math.floor(event.atMs / 1000),
  });
  // Appended as text: current times in nanoseconds exceed 2^53.
  return `${body.slice(0, -1)},"timeNano":${formatTimeNs(event.atMs)}}\n`;
}
