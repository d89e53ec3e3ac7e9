import * as z from 'zod';

export const FORMATS = ['json', 'slack', 'ntfy'] as const;
export const ALERT_SEVERITIES = ['failure', 'warning'] as const;
export type AlertSeverity = (typeof ALERT_SEVERITIES)[number];

export const CHANNELS = ['webhook', 'heartbeat'] as const;
export type Channel = (typeof CHANNELS)[number];

const URL_CHARS_MAX = 4096;

function isHttpUrl(text: string): boolean {
  // The URL parser drops line breaks, so it would join two URLs into one.
  if (text.length > URL_CHARS_MAX || !/^https?:\/\/[^\s\p{C}#]+$/iu.test(text)) return false;
  try {
    const { username, password } = new URL(text);
    decodeURIComponent(`${username}:${password}`);
    return true;
  } catch {
    return false;
  }
}

/** The URLs are secrets, so no message quotes them. */
const urlSchema = (channel: Channel) =>
  z
    .string()
    .refine(
      isHttpUrl,
      `the ${channel} must be a single http:// or https:// URL, without quotes or comments; percent-encode special characters in a password`,
    );

export const settingsSchema = z.object({
  webhook: urlSchema('webhook').optional(),
  heartbeat: urlSchema('heartbeat').optional(),
  format: z.enum(FORMATS),
  /** How long a problem must last. All other delays are derived from it. */
  afterMs: z.int().min(5000).max(3_600_000),
  /** The lowest severity that is sent. */
  severity: z.enum(ALERT_SEVERITIES),
  /** Identifies the swarm in messages. It is safe in a header and in chat markup. */
  name: z
    .string()
    .regex(
      /^[\w.-]{1,64}$/,
      'the name must be 1 to 64 letters, digits, dots, hyphens or underscores',
    ),
});

export type AlertSettings = Readonly<z.infer<typeof settingsSchema>>;

export const DEFAULT_SETTINGS = { format: 'json', afterMs: 120_000, severity: 'warning' } as const;
