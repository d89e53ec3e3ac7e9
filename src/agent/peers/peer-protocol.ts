import * as z from 'zod';
import { readBounded } from '../../base/io/read-bounded.ts';
import { REQUEST_FACTS_MAX } from '../../gossip/index.ts';

/** HTTP requests between the nodes of a swarm, sent through tunnels of the gossip layer. */

/** Maximum number of tasks in one log request. */
export const LOG_TASKS_MAX = 1_000;
export const LOGS_PATH = '/logs';
/** See `log-channel.ts`. */
export const LOG_CHANNEL_PATH = '/logs/channel';
export const FACTS_PATH = '/facts';
export const MANAGERS_PATH = '/managers';
/** Prefix of requests to another node's Docker API. */
export const DOCKER_PREFIX = '/docker';
/** Prefix of requests of the classic Swarm's endpoint. */
export const ENGINE_PREFIX = '/engine';

export const HEARTBEAT_MS = 10_000;
/** Ends a log stream without records or heartbeats; allows for two lost heartbeats. */
export const SILENCE_MS_MAX = 3.5 * HEARTBEAT_MS;
/** Timeout for the headers of a request or response. */
export const PEER_ANSWER_MS_MAX = 15_000;
export const PEER_JSON_BYTES_MAX = 256 * 1024;
const FACT_CHARS_MAX = 256;

export const logsRequest = z.object({
  tasks: z.array(z.string().max(64)).max(LOG_TASKS_MAX),
  stdout: z.boolean(),
  stderr: z.boolean(),
  follow: z.boolean(),
  tail: z.number().int().nonnegative().exactOptional(),
  sinceMs: z.number().exactOptional(),
  details: z.boolean().exactOptional(),
  untilMs: z.number().exactOptional(),
});

export type LogsRequest = z.infer<typeof logsRequest>;

/** A request contains the facts to confirm, the response those that hold. */
export const factsMessage = z.object({
  facts: z.array(z.string().max(FACT_CHARS_MAX)).max(REQUEST_FACTS_MAX),
});

/** The managers that the responding node knows. Any member may ask. */
export const managersResponse = z.object({
  managers: z.array(z.object({ address: z.string().max(255), port: z.int().min(1).max(65_535) })),
});

/** @throws Error if the body is not valid. */
export async function readPeerJson<Body>(
  message: AsyncIterable<Buffer>,
  schema: z.ZodType<Body>,
): Promise<Body> {
  return schema.parse(JSON.parse((await readBounded(message, PEER_JSON_BYTES_MAX)).toString()));
}

/** The body is a stream of frames, each an envelope of the data path. Any member may send it. */
export const ENVELOPES_PATH = '/envelopes';
