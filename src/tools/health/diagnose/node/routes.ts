import type { Route } from '../../../../api/index.js';
import type { DiagnoseContext, Steps } from './steps.js';

/** The routes of `shoal doctor`, `trace`, `capture` and `policy check`. Their code is loaded by the first request. */
export function diagnoseRoutes(context: DiagnoseContext): Route[] {
  let steps: Promise<Steps> | undefined;
  const load = () => {
    steps ??= import('./steps.js').then(({ Steps }) => new Steps(context));
    return steps;
  };
  return [
    {
      method: 'POST',
      path: '/shoal/v1/diagnose/:step',
      handle: async (call) => (await load()).perform(call.param('step'), await call.body()),
    },
    {
      method: 'GET',
      path: '/shoal/v1/policy/check',
      handle: async (call) => (await load()).checkPolicy(call.query),
    },
    {
      method: 'GET',
      path: '/shoal/v1/capture',
      handle: async (call) => (await load()).capture(call.query.get('request') ?? ''),
    },
  ];
}
