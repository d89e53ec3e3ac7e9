/** Encodes a message for each kind of receiver. Problems quote text from users and tasks, which must stay inert. */
import { printable } from '../../../base/printable.ts';
import type { AlertSettings } from '../../../model/alerts/settings.ts';
import { countBytes, type Message, toPublicAlert, truncate } from './message.ts';

export interface Payload {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export interface Origin extends Pick<AlertSettings, 'name' | 'format'> {
  readonly node: string;
  readonly atMs: number;
}

/** Discord's Slack-compatible endpoint takes 2,000 characters, including the title. */
const CHAT_BYTES_MAX = 1800;
/** ntfy turns a body of more than 4,096 bytes into an attachment. */
const TEXT_BYTES_MAX = 3500;
/** Web frameworks commonly reject bodies above 100 kB. */
const JSON_ALERTS_BYTES_MAX = 80_000;
/** The first problem's summary and remedy always fit, even after escaping. */
const LINE_BYTES_MAX = 640;
const FOOTER_BYTES_MAX = 160;

const NOTICES = {
  test: { title: 'test message', text: 'Alerts from this manager reach you.' },
  resumed: { title: 'alerts resumed', text: 'Earlier alerts could not be delivered.' },
  restored: {
    title: 'state restored',
    text: "The swarm was restored or recovered. If this is a copy, run 'shoal alert disable' on it: it shares the original's webhook and heartbeat.",
  },
} as const;

const JSON_HEADERS = { 'content-type': 'application/json' };

/** Apps turn URLs into links even in plain text. */
const escapePlain = (text: string) => printable(text).replaceAll('://', '[:]//');

/**
 * Slack's mentions and links need `<`. Mattermost ignores `mrkdwn` and `parse`, and always renders Markdown and bare
 * mentions. So the text goes into a code block that it cannot close, and a zero-width space breaks each mention.
 * `user@host` in a remedy stays intact for copying.
 */
const escapeChat = (text: string) =>
  escapePlain(text)
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('`', "'")
    .replace(/(?<![a-z\d])@|@(?=everyone|here|channel|all)/gi, '@\u200b');

/** Has only the validated name and counts, so it is safe in a header. */
function formatTitle({ firing, resolved, notice }: Message, name: string): string {
  const failures = firing.filter(({ severity }) => severity === 'failure').length;
  const count = (n: number, noun: string) => n > 0 && `${n} ${noun}${n > 1 ? 's' : ''}`;
  const parts = [
    count(failures, 'failure'),
    count(firing.length - failures, 'warning'),
    resolved.length > 0 && `${resolved.length} resolved`,
    notice && NOTICES[notice].title,
  ];
  return `Shoal ${name}: ${parts.filter(Boolean).join(', ')}`;
}

/** Returns a filter that passes strings until the first one that exceeds the total size. */
function createBudget(bytesMax: number) {
  let usedBytes = 0;
  return (text: string) => {
    usedBytes += countBytes(text);
    return usedBytes <= bytesMax;
  };
}

/** Summaries and remedies take precedence over evidence. What does not fit is counted. */
function formatText(
  { firing, resolved, notice }: Message,
  node: string,
  escapeText: (text: string) => string,
  bytesMax: number,
): string {
  const format = (lines: readonly string[]) =>
    lines.map((line) => `${truncate(escapeText(line), LINE_BYTES_MAX)}\n`).join('');
  const head = format(notice ? [NOTICES[notice].text] : []);
  const entries = [
    ...firing.map(({ severity, summary, remedy }) => [
      `${severity.toUpperCase()}: ${summary}`,
      `  Remedy: ${remedy}`,
    ]),
    ...resolved.map(({ summary }) => [`RESOLVED: ${summary}`]),
  ];
  const reserve = createBudget(bytesMax - countBytes(head) - FOOTER_BYTES_MAX);
  const shown = entries.map(format).filter(reserve);
  const blocks = shown.map((entry, index) => {
    const evidence = firing[index]?.evidence.map((line) => format([`  - ${line}`])) ?? [];
    return entry + evidence.filter(reserve).join('');
  });
  const omitted = entries.length - shown.length;
  const more = omitted > 0 ? `And ${omitted} more: see 'shoal status'.\n` : '';
  return head + blocks.join('') + truncate(`${more}Sent by ${escapeText(node)}`, FOOTER_BYTES_MAX);
}

/** ntfy's priority 4 is "high", and 3 the default. It shows these tags as emoji. */
function chooseNtfyStyle({ firing, resolved }: Message) {
  if (firing.some(({ severity }) => severity === 'failure'))
    return { 'x-priority': '4', 'x-tags': 'rotating_light' };
  const calm = resolved.length > 0 ? 'white_check_mark' : 'information_source';
  return { 'x-priority': '3', 'x-tags': firing.length > 0 ? 'warning' : calm };
}

export function encodeMessage(message: Message, { format, name, node, atMs }: Origin): Payload {
  const title = formatTitle(message, name);
  if (format === 'slack') {
    const block = formatText(message, node, escapeChat, CHAT_BYTES_MAX);
    const text = [title, '```', block, '```'].join('\n');
    const options = { parse: 'none', unfurl_links: false, unfurl_media: false };
    return { headers: JSON_HEADERS, body: JSON.stringify({ text, ...options }) };
  }
  const body = formatText(message, node, escapePlain, TEXT_BYTES_MAX);
  if (format === 'ntfy') {
    const headers = { 'content-type': 'text/plain; charset=utf-8', 'x-title': title };
    return { headers: { ...headers, ...chooseNtfyStyle(message) }, body };
  }
  const firing = message.firing.map((one) => ({
    ...toPublicAlert(one),
    remedy: one.remedy,
    evidence: one.evidence,
  }));
  const resolved = message.resolved.map(toPublicAlert);
  const budget = createBudget(JSON_ALERTS_BYTES_MAX);
  const reserve = (alert: object) => budget(JSON.stringify(alert));
  const shown = { firing: firing.filter(reserve), resolved: resolved.filter(reserve) };
  const omitted = firing.length + resolved.length - shown.firing.length - shown.resolved.length;
  const fields = {
    swarm: name,
    node,
    atMs,
    title,
    body,
    notice: message.notice,
    ...shown,
    omitted,
  };
  return { headers: JSON_HEADERS, body: JSON.stringify(fields) };
}
