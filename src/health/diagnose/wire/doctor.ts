/** `shoal doctor` calls `examine` on all nodes, which also start to watch for probes, then `probe`, then `arrivals`. */
import * as z from 'zod';
import { type DetectedProblem, SEVERITIES, severityOf } from '../../../model/problem-codes.ts';
import { countField, nameField, port, run, textField } from './fields.ts';

/** A probe has one byte for its sender. */
export const DOCTOR_NODES_MAX = 256;
export const PROBED_PORTS_MAX = 128;
/** Each datagram and frame is sent this often: at 20 % loss, all copies are lost once in 400,000 times. */
export const PROBE_COPIES = 8;

export const DROPS_MAX = 512;
/** A node can publish this many. */
export const EXPOSED_PORTS_MAX = 4096;

const protocol = z.enum(['tcp', 'udp']);

/** `shoal doctor` has its own form of a problem, in which the code is named `cause`. */
const doctorProblem = z.object({
  cause: nameField,
  severity: z.enum(SEVERITIES),
  text: textField,
  remedy: textField,
});
export const findings = z.array(doctorProblem);

export function toDoctorForm(problem: DetectedProblem): z.infer<typeof doctorProblem> {
  const { code, text, remedy } = problem;
  return { cause: code, severity: severityOf(problem), text, remedy };
}

/** An entry of `findings` in `shoal doctor --json`. */
export interface DoctorEntry extends z.infer<typeof doctorProblem> {
  readonly node: string;
  /** The other ends of the affected pairs: senders or receivers. */
  readonly from?: string[];
  readonly to?: string[];
  /** The published TCP ports that the entry is about. */
  readonly published?: readonly { readonly port: number; readonly service: string }[];
  /** The text names its object itself, so `node` is only one of its nodes, or the one that answered. */
  readonly namesObject?: true;
  readonly evidence?: readonly string[];
  /** Problems of these codes have the same cause, and are listed only as evidence. */
  readonly effects?: readonly string[];
}

/** The chain of a host's firewall that drops some packets. */
const blocker = z.object({
  family: nameField,
  table: nameField,
  chain: nameField,
  /** No rule matched, and the policy of the chain is to drop. */
  isPolicy: z.boolean(),
  /** The variant of iptables that has the chain; absent for nft. */
  program: nameField.optional(),
  /** The program that writes the chain. */
  manager: z.enum(['ufw', 'firewalld']).optional(),
  /** The drop was not observed, because these rules cannot be traced. */
  isGuess: z.boolean().optional(),
});
export type Blocker = z.infer<typeof blocker>;

/** Connections to a port of this or another host; between the host and tasks on the ingress network; from tasks outwards. */
const traffic = z.union([
  z.object({ kind: z.enum(['in', 'out']), protocol, port }),
  z.object({ kind: z.enum(['to_tasks', 'from_tasks', 'egress']) }),
]);
export type Traffic = z.infer<typeof traffic>;

const exposedPort = z.object({
  protocol,
  port,
  /** The port to which Docker translates it before FORWARD: the target port in host mode, otherwise the same. */
  containerPort: port.optional(),
  service: nameField,
});
export type ExposedPort = z.infer<typeof exposedPort>;

/** The step `docker-user` of `shoal import`, for ports that are not published yet. It is answered with findings. */
export const dockerUserRequest = z.object({ ports: z.array(exposedPort).max(EXPOSED_PORTS_MAX) });

export const doctorRunRequest = z.object({ run });

/** A command that has the node's `notices` from the list of problems asks it not to repeat them. */
export const examineRequest = doctorRunRequest.extend({ omitsNotices: z.boolean().optional() });

export const examination = z.object({
  findings,
  /** `network` is absent if the node cannot watch for probes. */
  network: z
    .object({
      /** The interface through which the data path reaches other nodes. */
      link: nameField,
      isVmware: z.boolean(),
      published: z.array(z.object({ port, service: nameField })).max(PROBED_PORTS_MAX),
      /** `PathStatus` explains these fields. */
      paths: z.array(
        z.object({
          node: nameField,
          state: nameField,
          cause: nameField,
          reason: textField,
          mtuBytes: countField.optional(),
        }),
      ),
    })
    .optional(),
});
export type Examination = z.infer<typeof examination>;

export const probeRequest = z.object({
  run,
  /** The position of this node in the command's list. */
  sender: countField.lt(DOCTOR_NODES_MAX),
  targets: z
    .array(z.object({ node: nameField, published: z.array(port).max(PROBED_PORTS_MAX) }))
    .max(DOCTOR_NODES_MAX),
});
export type ProbeRequest = z.infer<typeof probeRequest>;

const attempt = z.object({
  use: z.enum(['data', 'gossip', 'control', 'published']),
  protocol,
  port,
  /** `ok` if connected or sent, otherwise an errno name. */
  result: nameField,
});
export type ProbeAttempt = z.infer<typeof attempt>;

/** `overlayBytes`: the size of full overlay probes; absent if none were sent. */
export const probes = z.array(
  z.object({
    node: nameField,
    attempts: z.array(attempt),
    overlayBytes: countField.optional(),
    /** GSO batches do not reach that node, so the sender has fallen back to single datagrams. */
    isGsoOff: z.boolean().optional(),
  }),
);
export type Probes = z.infer<typeof probes>;

const portProbes = z.array(z.object({ sender: countField, protocol, port }));
export const arrivals = z.object({
  beforeFirewall: portProbes,
  behindFirewall: portProbes,
  /** The list has one entry for each frame. It is absent without an interface on the ingress network. */
  overlay: z
    .array(z.object({ sender: countField, kind: nameField, isIntact: z.boolean() }))
    .optional(),
  /** Lists what the firewall has dropped. */
  drops: z.array(z.object({ traffic, blocker })).max(DROPS_MAX).optional(),
  /** Published ports for which the kernel path took a probe behind the firewall. No socket sees such a probe. */
  offloaded: z.array(port).max(PROBED_PORTS_MAX).optional(),
  /** Rules that may have dropped more. Their chain depends on the traffic. */
  untraced: blocker.optional(),
  /** Published ports whose proxy accepts connections, and reaches no task. */
  unserved: z.array(port).max(PROBED_PORTS_MAX).optional(),
});
export type Arrivals = z.infer<typeof arrivals>;
