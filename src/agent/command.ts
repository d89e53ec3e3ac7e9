import type { Command } from 'commander';
import { FAULT_RESTART_VARIABLE } from '../model/fault-names.ts';
import { formatWarning } from '../model/warnings.ts';
import type { AgentExtensions } from './extensions.ts';
import { CONFIG_FILE_DEFAULT, loadConfig } from './host/config.ts';

/** The help of each flag that takes one value or none. */
const FLAGS = {
  '--config <file>': `JSON file with these flags as keys (default: ${CONFIG_FILE_DEFAULT} if it exists)`,
  '--validate': 'check the configuration and exit',
  '--replace':
    'take over from the agent that uses the data directory, as after an upgrade; restarts its systemd service if it has one',
  '--data-dir <dir>': 'directory for certificates and state (default: /var/lib/shoal)',
  '--socket <path>':
    'unix socket of the Docker Engine API, as a path or unix:// URL (default: /run/shoal/docker.sock)',
  '--socket-group <group>':
    'name or id of the group that may use the socket, which gives root access (default: docker if it exists)',
  '--engine-socket <path>':
    'API socket of the container engine, as a path or unix:// URL, or none (default: detect Docker or Podman)',
  '--allow-faults': "let managers disrupt this node with 'shoal fault' and 'shoal gameday'",
  '--hostname <name>': "name of this node (default: the host's name)",
  '--log-level <level>': 'trace, debug, info, warn, error or silent (default: info)',
  '--log-file <file>':
    "file to append the log to, or '-' for standard output (default: standard output)",
  '--outside <mode>':
    "egress (outbound connectivity) for tasks, by NAT to the node's address: auto or none (default: auto)",
  '--outside-subnet <cidr>': 'IPv4 subnet of the egress bridge (default: an unused /21)',
  '--data-path-driver <driver>': 'packet driver: auto, kernel, native or portable (default: auto)',
  '--kernel-flows <n>':
    "maximum established flows on the kernel (eBPF) path; below 131072 its other tables shrink too. A change applies after a reboot (default: one for each 16 KiB of the host's or the cgroup's memory, from 16384 to 1048576)",
  '--encryption-threads <n>':
    'encryption threads on the kernel path (default: half the CPUs, at most 8, and at most one for each 256 MiB of memory)',
  '--ingress-driver <driver>':
    'driver for published ports: auto uses the kernel path where it can; native or portable sends all clients through that proxy (default: auto)',
  '--ingress-threads <n>':
    'threads of the native proxy driver (default: half the CPUs, at least 2 and at most 4)',
  '--ingress-bind <list>':
    'addresses, CIDRs or interfaces on which published ports listen, unless a service has the label shoal.bind (default: all)',
  '--metrics-address <host:port>':
    'listen address of /metrics, /healthz and the status page, or none (default: 127.0.0.1:9477)',
  '--tls-address <host:port>':
    'listen address of the Docker API with mutual TLS, usually port 2376, or none (default: none)',
  '--tls-cert <file>': "server certificate for --tls-address (default: issued by the swarm's CA)",
  '--tls-key <file>': 'private key of --tls-cert',
  '--tls-ca <file>': 'CA that issues client certificates',
  '--tcp-address <host:port>':
    'listen address of the Docker API without TLS, loopback only (default: none)',
  '--tcp-insecure':
    'allow --tcp-address on any interface: gives every client root access to this host',
  '--classic-address <host:port>':
    'listen address of the classic Swarm API with mutual TLS, usually port 3376, or none (default: none)',
  '--classic-plain': 'serve --classic-address without TLS, loopback only',
  '--classic-strategy <strategy>':
    'container placement strategy: spread, binpack or random (default: spread)',
  '--classic-discovery <token://…>': 'show only the nodes of this discovery group (default: all)',
  '--gossip-port <port>': 'UDP and TCP port for gossip (default: 7946)',
  '--gossip-profile <profile>': 'failure detection timing: lan, wan or local (default: lan)',
  '--link-profile <profile>':
    'lan, or wan for a worker on a metered link: little idle traffic, slow failure detection (default: lan)',
  '--uplinks <list>':
    "interfaces through which to reach other sites, in order of preference, such as eth0,wwan0; traffic between nodes fails over between them (default: follow the host's routing)",
  '--metered-uplinks <list>':
    'those of --uplinks that are paid by the byte, such as wwan0; the node has the link profile wan only while one of them is active (default: none)',
  '--transfer-bytes-per-second <n>':
    'bandwidth limit for logs, exec, copies and images between nodes, shared with pulls through --pull-proxy-port (default: none)',
  '--pull-proxy-port <port>':
    "port of an HTTPS proxy on 127.0.0.1 that limits the container engine's image pulls (default: none)",
  '--busy-poll-micros <n>':
    'busy-poll time after the last packet (default: 50); the native driver extends it up to 5 times if packets keep arriving shortly after',
  '--relay-limit-mbit <n>':
    'bandwidth limit in Mbit/s for relaying between other nodes; 0 disables relaying (default: 100, 0 with --link-profile wan and on a metered uplink)',
  '--source-ports <n>': 'outer UDP source ports over which flows are distributed (default: 4)',
  '--receive-buffer-bytes <n>': 'receive buffer size of the VXLAN socket (default: 16777216)',
};

const repeated = (text: string, all: string[] = []) => [...all, text];

/** Declares the agent's flags. The config file uses the same names as keys. */
export function addAgentFlags(command: Command): Command {
  for (const [flag, help] of Object.entries(FLAGS)) command.option(flag, help);
  return command
    .option('--label <key=value>', 'engine label, repeatable', repeated)
    .option(
      '--generic-resource <kind=value>',
      'resource that tasks can reserve, repeatable: gpu=UUID1 for each named unit, or ssd=3 for a count',
      repeated,
    )
    .option(
      '--cdi-spec-dir <path>',
      'directory of CDI files, repeatable (default: /etc/cdi and /var/run/cdi)',
      repeated,
    );
}

/** Converts commander's camelCase names back to flag names. */
function toKeys(options: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(options).map(([name, value]) => [
      name.replace(/[A-Z]/g, (c) => `-${c.toLowerCase()}`),
      value,
    ]),
  );
}

/** @returns The exit code. */
export async function runAgentCommand(
  options: Readonly<Record<string, unknown>>,
  loadExtensions: () => Promise<AgentExtensions>,
): Promise<number> {
  const { validate, replace, ...flags } = toKeys(options);
  const config = loadConfig(flags);
  if (validate) {
    const { findHostWarnings } = await import('./host/host-warnings.ts');
    // Only warnings: the file may be meant for another host, or the network may not be up yet.
    const problems = await findHostWarnings(config);
    // Wait for each write, so that the verdict comes last when both streams share a pipe.
    for (const text of problems)
      await new Promise((resolve) =>
        process.stderr.write(formatWarning(`${text}\n`, 'status_report'), resolve),
      );
    process.stdout.write('configuration OK\n');
    return 0;
  }
  const { runAgent } = await import('./agent.ts');
  const extensions = await loadExtensions();
  // After a restart by a fault, the agent to replace would be this process.
  if (replace && process.env[FAULT_RESTART_VARIABLE] === undefined) {
    const { preflight } = await import('./host/preflight.ts');
    const { restartService, stopAgent } = await import('./host/replace.ts');
    const { checkSuccessor } = await import('./host/successor-check.ts');
    preflight(config.outsideSubnet);
    const settings = Object.keys(flags).filter((name) => name !== 'config' && name !== 'data-dir');
    const service = await restartService(config, settings);
    if (service !== undefined) {
      process.stdout.write(`Restarted ${service}.\n`);
      return 0;
    }
    await checkSuccessor(config);
    // Stop the old agent as late as possible: by now this program has loaded and accepted its configuration.
    await stopAgent(config.dataDir);
  }
  return runAgent(config, () => loadConfig(flags), extensions);
}
