/** `shoal doctor` calls `examine` on all nodes, which also start to watch for probes, then `probe`, then `arrivals`. */
import * as z from 'zod';
import { count, name, port, run, text } from './fields.js';

/** A probe has one byte for its sender. */
export const DOCTOR_NODES_MAX = 256;
export const PUBLISHED_PORTS_MAX = 128;
/** Of each datagram and frame: at 20 % loss, all are lost once in 400,000 times. */
export const PROBE_COPIES = 8;

const protocol = z.enum(['tcp', 'udp']);

const finding = z.object({
  /** Stable, for programs; listed in docs/diagnose.md. */
  cause: name,
  severity: z.enum(['failure', 'warning', 'note']),
  text,
  remedy: text,
});
export type Finding = z.infer<typeof finding>;

export const runRequest = z.object({ run });

export const examination = z.object({
  findings: z.array(finding),
  /** Absent if the node cannot watch for probes. */
  network: z
    .object({
      /** The interface with the address of the data path. */
      link: name,
      isVmware: z.boolean(),
      published: z.array(z.object({ port, service: name })).max(PUBLISHED_PORTS_MAX),
      /** As in `PathStatus`. */
      paths: z.array(
        z.object({
          node: name,
          state: name,
          cause: name,
          reason: text,
          mtuBytes: count.optional(),
        }),
      ),
    })
    .optional(),
});
export type Examination = z.infer<typeof examination>;

export const probeRequest = z.object({
  run,
  /** The position of this node in the command's list. */
  sender: count.lt(DOCTOR_NODES_MAX),
  targets: z
    .array(z.object({ node: name, published: z.array(port).max(PUBLISHED_PORTS_MAX) }))
    .max(DOCTOR_NODES_MAX),
});
export type ProbeRequest = z.infer<typeof probeRequest>;

const attempt = z.object({
  use: z.enum(['data', 'gossip', 'control', 'published']),
  protocol,
  port,
  /** `ok` if connected or sent, otherwise an errno name. */
  result: name,
});
export type Attempt = z.infer<typeof attempt>;

/** `overlayBytes`: the size of full overlay probes; absent if none were sent. */
export const probes = z.array(
  z.object({ node: name, attempts: z.array(attempt), overlayBytes: count.optional() }),
);
export type Probes = z.infer<typeof probes>;

const portProbes = z.array(z.object({ sender: count, protocol, port }));
export const arrivals = z.object({
  beforeFirewall: portProbes,
  behindFirewall: portProbes,
  /** One entry for each frame. Absent without an interface on the ingress network. */
  overlay: z.array(z.object({ sender: count, kind: name, isIntact: z.boolean() })).optional(),
});
export type Arrivals = z.infer<typeof arrivals>;
