import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { errorMessage } from '../../base/error.js';
import type { LogRange } from '../../model/task-process.js';
import type { ApiBackend } from '../core/backend.js';
import { flagOf } from '../core/parameters.js';
import { compareApiVersions } from '../core/version.js';
import { ApiError, badRequest } from '../wire/errors.js';
import { encodeLines, encodeOutput, type LogFormat } from '../wire/log-frames.js';
import type { TaskLogQuery } from '../wire/records.js';
import type { Call, Reply } from './call.js';
import { shareLimit } from './shares.js';
import { parseTimeMs } from './time-parameter.js';

export const LOG_STREAMS_MAX = 256;

const RAW = 'application/vnd.docker.raw-stream';
const MULTIPLEXED = 'application/vnd.docker.multiplexed-stream';

/** Serves `GET /services/{id}/logs` and `GET /tasks/{id}/logs`. */
export class LogStreams {
  readonly #backend: ApiBackend;
  readonly #takeShare = shareLimit('log streams', LOG_STREAMS_MAX);
  #open = 0;

  constructor(backend: ApiBackend) {
    this.#backend = backend;
  }

  reply(call: Call, source: Pick<TaskLogQuery, 'serviceId' | 'taskId'>, isTty: boolean): Reply {
    const query = { ...source, ...readLogQuery(call) };
    if (this.#open >= LOG_STREAMS_MAX) {
      throw new ApiError(
        { code: 'API_UNAVAILABLE' },
        `too many log streams (limit: ${LOG_STREAMS_MAX}): close one first`,
      );
    }
    const format = {
      timestamps: flagOf(call.query, 'timestamps'),
      details: flagOf(call.query, 'details'),
      framed: !isTty,
    };
    // Docker before 1.42 used one content type for both.
    const isMultiplexed = format.framed && compareApiVersions(call.version, '1.42') >= 0;
    return {
      kind: 'stream',
      open: (response, closing) => {
        this.#takeShare(call.caller, response);
        response.writeHead(200, { 'Content-Type': isMultiplexed ? MULTIPLEXED : RAW });
        // The client waits for the head, even if no task writes anything.
        response.flushHeaders();
        void this.#run(response, closing, query, format);
      },
    };
  }

  async #run(
    response: ServerResponse,
    closing: AbortSignal,
    query: TaskLogQuery,
    format: LogFormat,
  ): Promise<void> {
    this.#open += 1;
    const stop = new AbortController();
    const end = () => stop.abort();
    response.once('close', end);
    closing.addEventListener('abort', end, { once: true });
    if (closing.aborted) end();
    try {
      for await (const lines of this.#backend.logs(query, stop.signal)) {
        if (stop.signal.aborted) break;
        const bytes = encodeLines(lines, format);
        if (!response.write(bytes)) await once(response, 'drain', { signal: stop.signal });
      }
    } catch (error) {
      if (!stop.signal.aborted) {
        const message = `Error grabbing logs: ${errorMessage(error)}\n`;
        response.write(encodeOutput('failure', Buffer.from(message), format.framed));
      }
    } finally {
      this.#open -= 1;
      closing.removeEventListener('abort', end);
      response.end();
    }
  }
}

/** Reads the query of a log request. Errors are Docker's. */
export function readLogQuery(call: Call): LogRange {
  const stdout = flagOf(call.query, 'stdout');
  const stderr = flagOf(call.query, 'stderr');
  if (!stdout && !stderr) throw badRequest("must specify at least one of 'stdout' or 'stderr'");
  const sinceText = call.query.get('since') ?? '';
  const sinceMs = sinceText === '' ? 0 : parseTimeMs(sinceText, call.nowMs);
  if (sinceMs === undefined)
    throw badRequest(`invalid value for "since": ${sinceText} is neither a time nor a duration`);
  const tail = call.query.get('tail') ?? '';
  if (/^-\d+$/.test(tail)) throw badRequest('negative tail values not supported');
  if (!/^(all|\d{0,15})$/.test(tail))
    throw badRequest('tail value must be a positive integer or "all"');
  return {
    stdout,
    stderr,
    follow: flagOf(call.query, 'follow'),
    ...(tail !== '' && tail !== 'all' && { tail: Number(tail) }),
    ...(sinceMs !== 0 && { sinceMs }),
  };
}
