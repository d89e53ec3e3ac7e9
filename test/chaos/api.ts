import { Agent, request } from 'node:http';

const connections = new Agent({ keepAlive: true, maxSockets: 256, scheduling: 'lifo' });

export function closeConnections(): void {
  connections.destroy();
}

/** Result of a request to a manager. */
export type Reply =
  | {
      readonly kind: 'answer';
      readonly status: number;
      readonly value: unknown;
      /** The manager could not ask a quorum. */
      readonly stale: boolean;
    }
  /** The manager never received the request. */
  | { readonly kind: 'unsent'; readonly why: string }
  /** Sent without a response: it may have taken effect. */
  | { readonly kind: 'unknown'; readonly why: string };

interface CallOptions {
  readonly body?: unknown;
  readonly timeoutMs?: number;
}

export function call(
  socketPath: string,
  method: 'GET' | 'POST' | 'DELETE',
  path: string,
  { body, timeoutMs = 8_000 }: CallOptions = {},
): Promise<Reply> {
  return new Promise((resolve) => {
    const payload = body === undefined ? undefined : JSON.stringify(body);
    const headers = {
      host: 'shoal',
      ...(payload !== undefined && {
        'content-type': 'application/json',
        'content-length': Buffer.byteLength(payload),
      }),
    };
    const outgoing = request(
      { agent: connections, socketPath, method, path, headers },
      (response) => {
        let text = '';
        response.setEncoding('utf8');
        response.on('data', (chunk) => {
          text += chunk;
        });
        response.on('end', () => {
          clearTimeout(timer);
          resolve({
            kind: 'answer',
            status: response.statusCode ?? 0,
            value: parse(text),
            stale: response.headers['shoal-stale'] !== undefined,
          });
        });
        response.on('error', fail);
      },
    );
    const timer = setTimeout(() => outgoing.destroy(new Error('timeout')), timeoutMs);
    const fail = (error: NodeJS.ErrnoException) => {
      clearTimeout(timer);
      const isUnsent = error.code === 'ECONNREFUSED' || error.code === 'ENOENT';
      resolve({ kind: isUnsent ? 'unsent' : 'unknown', why: error.code ?? error.message });
    };
    outgoing.on('error', fail);
    outgoing.end(payload);
  });
}

function parse(text: string): unknown {
  try {
    return text === '' ? undefined : JSON.parse(text);
  } catch {
    return text;
  }
}

/** The body of a successful and current response; undefined otherwise. */
export function bodyOf<Value>(reply: Reply): Value | undefined {
  const isGood = reply.kind === 'answer' && reply.status === 200 && !reply.stale;
  return isGood ? (reply.value as Value) : undefined;
}

/**
 * What is known about a write after its reply.
 *
 * `refused`: certainly without effect. `conflict`: the object has another version. `unknown`: it may have taken effect.
 */
export type WriteOutcome = 'done' | 'refused' | 'exists' | 'missing' | 'conflict' | 'unknown';

export function outcomeOf(reply: Reply): WriteOutcome {
  if (reply.kind === 'unsent') return 'refused';
  if (reply.kind === 'unknown') return 'unknown';
  const { status, value, stale } = reply;
  const message = String((value as { message?: unknown } | undefined)?.message ?? '');
  if (status < 300) return 'done';
  if (status === 409) return 'exists';
  // Without a quorum the manager may not have the newest objects.
  if (status === 404) return stale ? 'refused' : 'missing';
  if (/out of sequence/.test(message)) return 'conflict';
  if (status === 503 || /does not have a leader/.test(message)) return 'refused';
  return 'unknown';
}
