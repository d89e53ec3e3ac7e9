import { CRON_PATTERN, TIME_ZONE } from '../../../model/cron.ts';

type Typed = Partial<Record<'repository' | 'schedule' | 'timezone', string | undefined>>;

/** Warns of valid settings that are easily misunderstood. They apply as typed, since existing backups may depend on them. */
export function listCaveats({ repository = '', schedule, timezone }: Typed): string[] {
  const [, login, port, path] = /^sftp:([^:/]+):(\d{1,5})[:/](.*)$/.exec(repository) ?? [];
  return [
    repository !== repository.trimEnd() &&
      `the repository '${repository}' ends with a space, which is part of its name: remove the space, or include it when you restore`,
    port &&
      `${repository} uses port 22, and ${port} is part of its path: for port ${port}, write sftp://${login}:${port}/${path}`,
    schedule && CRON_PATTERN.findAmbiguity?.(schedule),
    timezone && TIME_ZONE.findCaveat?.(timezone),
  ].flatMap((caveat) => caveat || []);
}
