import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';

/** A field of an unexpected type must not hide an error in the same message. */
const text = z.string().catch('');
const progressJson = z.object({
  id: text,
  status: text,
  stream: text,
  progressDetail: z
    .object({ current: z.number().catch(0), total: z.number().catch(0) })
    .catch({ current: 0, total: 0 }),
  error: text,
  errorDetail: z
    .object({ message: text, code: z.number().catch(0) })
    .catch({ message: '', code: 0 }),
  message: text,
});

/**
 * Parses one line of an engine's response to a pull or a load, either of which can fail after status 200. Docker has
 * deprecated `error` in favour of `errorDetail`, and the body of an error status has `message`.
 */
export function parseProgress(line: string) {
  const { error, errorDetail, message, ...progress } =
    progressJson.safeParse(parseJson(line)).data ?? progressJson.parse({});
  const byCode =
    errorDetail.code === 0 ? undefined : `the engine reported error ${errorDetail.code}`;
  return { ...progress, error: error || errorDetail.message || message || byCode };
}
