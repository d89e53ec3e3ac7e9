import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { apiNotFound } from '../../wire/errors.ts';
import { read } from '../../wire/fields.ts';
import { showSpec } from '../../wire/redact.ts';
import { serviceSpecJson } from '../../wire/service-json.ts';
import { deployLockBody, readDeployLockRef } from '../../wire/shoal-requests.ts';
import { readStackWrites } from '../../wire/stack-check.ts';
import { empty, json, plainRoute, type Route, readingRoute } from '../call.ts';
import { admitStack } from '../stack-check.ts';

/** No route here changes a service: a rollback reads a release, and writes through Docker's routes. */
export function stackRoutes(backend: ApiBackend): Route[] {
  return [
    readingRoute('GET', '/shoal/v1/stacks/:stack/releases', (call) =>
      json({
        ...requireManager(backend).stackHistory(call.param('stack')),
        ...(call.caller.role === 'deployer' && { checksGrants: true }),
      }),
    ),
    readingRoute('GET', '/shoal/v1/stacks/:stack/releases/:number', (call) => {
      const [name, wanted] = [call.param('stack'), call.param('number')];
      const stacks = requireManager(backend).stacks();
      const { releases = [] } = stacks.find((one) => one.name === name) ?? {};
      const release = releases.find(({ number }) => String(number) === wanted);
      if (release === undefined)
        throw apiNotFound(
          `stack ${name} has no release ${wanted}: see 'shoal stack history STACK'`,
        );
      const specs = release.services.map(({ spec }) => serviceSpecJson(spec));
      return json({ specs: specs.map((spec) => showSpec(call.caller, spec)) });
    }),
    plainRoute('POST', '/shoal/v1/stacks/:stack/check', async (call) => {
      const writes = readStackWrites(await call.body());
      await admitStack(backend, call.caller, writes, call.query.get('unsent') === 'true');
      return empty(204);
    }),
    plainRoute('POST', '/shoal/v1/stacks/:stack/turns/:id', async (call) => {
      const turn = readDeployLockRef(call.param('stack'), call.param('id'));
      const request = read(deployLockBody, await call.body());
      await requireManager(backend).changeDeployLock(turn, request);
      return empty(204);
    }),
  ];
}
