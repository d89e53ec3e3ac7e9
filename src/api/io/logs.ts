import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { errorMessage } from '../../base/error.ts';
import type { LogRange } from '../../model/task-process.ts';
import type { ApiBackend } from '../core/backend.ts';
import { flagOf } from '../core/parameters.ts';
import { compareApiVersions } from '../core/version.ts';
import { badRequest, unavailable } from '../wire/errors.ts';
import { encodeLines, encodeOutput, type LogFormat } from '../wire/log-frames.ts';
import type { TaskLogQuery } from '../wire/records.ts';
import type { Call, Reply } from './call.ts';
import { shareLimit } from './shares.ts';
import { parseTimeMs } from './time-parameter.ts';

export const LOG_STREAMS_MAX = 256;

const RAW = 'application/vnd.docker.raw-stream';
const MULTIPLEXED = 'application/vnd.docker.multiplexed-stream';

/** Serves the logs of services and tasks. */
export function logStreams(backend: ApiBackend) {
  const takeShare = shareLimit('log streams', LOG_STREAMS_MAX);
  let streams = 0;

  return (
    call: Call,
    source: Pick<TaskLogQuery, 'serviceIds' | 'taskId'>,
    isTty: boolean,
  ): Reply => {
    const details = flagOf(call.query, 'details');
    const query = { ...source, ...readLogQuery(call), ...(details && { details }) };
    if (streams >= LOG_STREAMS_MAX)
      throw unavailable(`too many log streams (limit: ${LOG_STREAMS_MAX}): close one first`);
    const format = {
      timestamps: flagOf(call.query, 'timestamps'),
      details,
      framed: !isTty,
    };
    // Docker before 1.42 used one content type for both.
    const isMultiplexed = format.framed && compareApiVersions(call.version, '1.42') >= 0;
    return {
      kind: 'stream',
      open(response, ended) {
        takeShare(call.caller, response);
        response.writeHead(200, { 'Content-Type': isMultiplexed ? MULTIPLEXED : RAW });
        // The client waits for the head, even if no task writes anything.
        response.flushHeaders();
        streams += 1;
        void copyLines(() => backend.logs(query, ended), format, response, ended).then(() => {
          streams -= 1;
        });
      },
    };
  };
}

export type LogStreams = ReturnType<typeof logStreams>;

async function copyLines(
  read: () => ReturnType<ApiBackend['logs']>,
  format: LogFormat,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  try {
    for await (const lines of read()) {
      if (signal.aborted) break;
      if (!response.write(encodeLines(lines, format))) await once(response, 'drain', { signal });
    }
  } catch (error) {
    const message = Buffer.from(`Error grabbing logs: ${errorMessage(error)}\n`);
    if (!signal.aborted) response.write(encodeOutput('failure', message, format.framed));
    // The output of a terminal has no frame for an error, so only an unfinished response makes the client fail.
    if (!format.framed) return void response.write('', () => response.destroy());
  }
  response.end();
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
