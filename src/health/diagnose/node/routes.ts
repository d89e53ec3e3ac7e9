import { json, plainRoute, type Route } from '../../../api/index.ts';
import type { DiagnoseContext, Steps } from './steps.ts';

/** The routes of `shoal doctor`, `trace`, `capture` and `policy check`. Their code is loaded by the first request. */
export function diagnoseRoutes(context: DiagnoseContext): Route[] {
  let steps: Promise<Steps> | undefined;
  const load = () => {
    steps ??= import('./steps.ts').then(({ Steps }) => new Steps(context));
    return steps;
  };
  return [
    plainRoute('POST', '/shoal/v1/diagnose/:step', async (call) =>
      json(await (await load()).perform(call.param('step'), await call.body())),
    ),
    plainRoute('GET', '/shoal/v1/policy/check', async ({ query }) =>
      (await load()).checkPolicy(query),
    ),
    plainRoute('GET', '/shoal/v1/capture', async ({ query }) =>
      (await load()).capture(query.get('request') ?? ''),
    ),
  ];
}
