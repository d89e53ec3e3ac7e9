import { type AlertSettings, DEFAULT_SETTINGS } from '../../../src/model/alerts/settings.ts';
import type { OpenAlert } from '../../../src/model/alerts/state.ts';

export const ALERT_SETTINGS: AlertSettings = {
  ...DEFAULT_SETTINGS,
  name: 'shop',
  webhook: 'http://hook.test/hidden',
  heartbeat: 'http://beat.test/hidden',
};

export const makeAlert = (name: string): OpenAlert => ({
  key: `tasks/service/${name}`,
  code: 'tasks_crashing',
  severity: 'failure',
  object: { kind: 'service', name },
  summary: `the tasks of ${name} keep failing`,
  sinceMs: 0,
  nodes: [],
  gapMs: 0,
  era: 0,
});
