/** The value of `shoal.stack.after`: a compose file's `depends_on`, in the form in which the leader enforces it. */
import type { Syntax } from './label-values.ts';

const CONDITIONS = ['started', 'healthy', 'completed'] as const;

export interface Prerequisite {
  /** The full name of a service of the same stack. */
  readonly service: string;
  readonly condition: (typeof CONDITIONS)[number];
}

export const PREREQUISITES: Syntax<readonly Prerequisite[]> = {
  wanted: 'services with conditions, such as shop_db:healthy,shop_migrate:completed',
  parse(text) {
    const prerequisites: Prerequisite[] = [];
    for (const item of text.split(',')) {
      const [, service, word] = /^([a-zA-Z0-9][\w.-]*):([a-z]+)$/.exec(item.trim()) ?? [];
      const condition = CONDITIONS.find((one) => one === word);
      if (service === undefined || condition === undefined) return undefined;
      prerequisites.push({ service, condition });
    }
    return prerequisites;
  },
};
