/** This file has what a deployment does for the labels `shoal.http.*`. */

import { printable } from '../../../base/printable.js';
import type { Json, ServiceJson } from '../../../cli/client/docker-json.js';
import type { SwarmApi } from '../../../cli/client/swarm-api.js';
import type { Stack, StackService } from '../../../cli/compose/convert.js';
import { specError } from '../../../cli/error.js';
import type { DeployStep } from '../../../cli/stack/step.js';
import { poll, type WaitOptions } from '../../../cli/stack/wait.js';
import { readLabel } from '../../../model/labels.js';
import { NAMESPACE_LABEL } from '../../../model/service-model.js';
import type { Labels } from '../../../model/swarm-model.js';
import {
  findInStack,
  isManagedProxy,
  isProxy,
  listCertificateSecrets,
} from '../model/http-routes.js';
import { describeOpenRoutes, describeRoute, fetchRoutes, urlOf } from './routes.js';

const labelsOf = (spec: Json) => (spec['Labels'] ?? {}) as Labels;

export const routesStep: DeployStep = {
  replaces: ({ services }, { Spec }) =>
    isManagedProxy(Spec.Labels ?? {}) && services.some(({ spec }) => isProxy(labelsOf(spec))),
  planClaims: planRoutes,
  withSecrets: withCertificateVersions,
  listSecrets: listCertificateNames,
  wait: waitForRoutes,
};

function listRoutes(labels: Labels = {}): string[] {
  const path = readLabel('shoal.http.path', labels);
  return (readLabel('shoal.http.host', labels) ?? []).map((host) => host + path);
}

const indexRoutes = (services: readonly ServiceJson[]) =>
  new Map(
    services.flatMap(({ Spec }) => listRoutes(Spec.Labels).map((route) => [route, Spec.Name])),
  );

export function planRoutes(others: readonly ServiceJson[], updated: readonly ServiceJson[]) {
  const [final, present] = [indexRoutes(others), indexRoutes(updated)];
  return ({ name, where, spec }: StackService): string[] =>
    listRoutes(labelsOf(spec)).flatMap((route) => {
      if (final.has(route))
        throw specError(
          `${where}.deploy.labels`,
          `${route} is already routed to service ${final.get(route)}: choose another name, or another shoal.http.path`,
        );
      final.set(route, name);
      const holder = present.get(route) ?? name;
      return holder === name ? [] : holder;
    });
}

/** A changed certificate is a new secret, so the label gets the name of its present version. */
export function withCertificateVersions(
  spec: Json,
  secrets: ReadonlyMap<string, { readonly name: string }>,
): Json {
  const labels = labelsOf(spec);
  const written = listCertificateSecrets(labels);
  const names = written.map(
    (name) => findInStack(name, labels[NAMESPACE_LABEL], (one) => secrets.get(one))?.name ?? name,
  );
  if (names.every((name, at) => name === written[at])) return spec;
  return { ...spec, Labels: { ...labels, 'shoal.http.certificate': names.join() } };
}

/** Returns the names that the label's secrets may have in the swarm. */
export function listCertificateNames(spec: Json): string[] {
  const labels = labelsOf(spec);
  return listCertificateSecrets(labels).flatMap((name) => [
    name,
    `${labels[NAMESPACE_LABEL]}_${name}`,
  ]);
}

/** Waits until the names of the stack are served as their labels ask. @throws CliError after the timeout. */
async function waitForRoutes(api: SwarmApi, stack: Stack, options: WaitOptions): Promise<void> {
  const names = new Set(
    stack.services.flatMap(({ name, spec }) => {
      const { Replicated } = spec['Mode'] as { Replicated?: { Replicas?: number } };
      return 'shoal.http.host' in labelsOf(spec) && Replicated?.Replicas !== 0 ? name : [];
    }),
  );
  if (names.size === 0) return;
  const served = await poll(
    { ...options, remedy: "the stack is deployed; see 'shoal status'" },
    async () => {
      const routes = (await fetchRoutes(api.client)).filter(({ service }) => names.has(service));
      const text = describeOpenRoutes(routes);
      return text === undefined ? { text: '', result: routes } : { text };
    },
  );
  for (const route of served) options.print(printable(`${urlOf(route)}: ${describeRoute(route)}`));
}
