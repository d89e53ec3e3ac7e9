/** Finds every place at which the swarm still uses a recorded value. */
import type { AssignedCertificate } from '../../control/index.ts';
import type { ReadonlyState } from '../../control/store/index.ts';
import type { ExposedItem, Exposure } from '../../model/exposure.ts';
import {
  deriveSites,
  listNamesToCertify,
  toRoutedServices,
} from '../../model/https/http-routes.ts';
import { isTerminal } from '../../model/service-model.ts';
import { type Credential, identityOf, lacksFingerprint, toItem } from './fingerprints.ts';
import { listKeyItems, listLoginItems, listSharedItems, listSpecItems, makeItem } from './items.ts';

/** Bounds the hashes that are tried for the TLS keys of rows without fingerprints. */
const KEY_TRIALS_MAX = 10_000;

export interface Use {
  readonly credential: Credential;
  readonly service?: string;
  /** The certificate is no longer served, and only needs to be revoked. */
  readonly isUnserved?: true;
}

/** The uses in one version of the store. */
export class Uses {
  readonly #swarmKeys: readonly string[];
  readonly #byIdentity = new Map<string, Use[]>();
  /** The values that the store still has, in use or not, by the key of their row without a fingerprint. */
  readonly #byPlainKey = new Map<string, Map<string, Credential>>();
  readonly #customKeys = new Set<string>();
  #keyTrials = 0;

  /** @param swarmKeys Those of the fingerprints. The first one is for new rows. */
  constructor(
    state: ReadonlyState,
    certificates: readonly AssignedCertificate[],
    swarmKeys: readonly string[],
    nowMs: number,
  ) {
    this.#swarmKeys = swarmKeys;
    for (const credential of listSharedItems(state, certificates)) this.#add({ credential });
    for (const { id, keyPem } of certificates)
      if (keyPem && state.row('certificate', id)?.issued?.keyPem !== keyPem)
        this.#customKeys.add(keyPem);
    this.#addUnserved(state, nowMs);
    for (const service of state.rows('service')) {
      const { spec, previousSpec, pendingDelete } = service;
      const tasks = state.pick('task', state.tasksOfService(service.id));
      // The tasks that an update has not reached still use their values.
      const running = tasks.filter(({ desiredState }) => !isTerminal(desiredState));
      const listAll = (specs: readonly (typeof spec.task)[]) =>
        [...new Set(specs)].flatMap((one) => listSpecItems(state, spec.name, one));
      const used = [
        ...listAll([spec.task]),
        ...listAll(running.map((task) => task.spec)).filter(({ item }) => item.kind === 'settings'),
        ...listLoginItems(spec.task, service.registryAuth),
      ];
      if (!pendingDelete)
        for (const credential of used) this.#add({ credential, service: spec.name });
      for (const credential of [
        ...listAll([previousSpec?.task ?? spec.task, ...tasks.map((task) => task.spec)]),
        ...listLoginItems(previousSpec?.task ?? spec.task, service.previousRegistryAuth),
      ])
        this.#remember(credential);
    }
  }

  /** @param row A result of `convert`. */
  find(row: ExposedItem): readonly Use[] {
    return this.#byIdentity.get(identityOf(row)) ?? [];
  }

  /** Replaces a row without a fingerprint by rows with one, if the store still has its values. */
  convert(row: Exposure): Exposure[] {
    if (!lacksFingerprint(row)) return [row];
    const known = this.#byPlainKey.get(row.key)?.values() ?? this.#findMovedKey(row);
    const items = Array.from(known, (credential) => toItem(credential, this.#swarmKeys[0]));
    return items.length === 0 ? [row] : items.map((item) => ({ ...item, nodes: row.nodes }));
  }

  /** The row's hostname has another key by now, but a different name may still be served with the old one. */
  #findMovedKey({ kind, name, key }: Exposure): Credential[] {
    for (const keyPem of kind === 'custom_tls' ? this.#customKeys : []) {
      if (this.#keyTrials++ >= KEY_TRIALS_MAX) break;
      if (makeItem(kind, name, keyPem).key === key) return listKeyItems(name, keyPem);
    }
    return [];
  }

  #add(use: Use): void {
    this.#remember(use.credential);
    const identities = this.#swarmKeys.map((key) => identityOf(toItem(use.credential, key)));
    for (const identity of new Set(identities))
      this.#byIdentity.getOrInsertComputed(identity, (): Use[] => []).push(use);
  }

  #remember(credential: Credential): void {
    const { item, part, digest } = credential;
    if (digest === undefined) return;
    const known = this.#byPlainKey.getOrInsertComputed(
      item.key,
      () => new Map<string, Credential>(),
    );
    known.set(`${digest} ${part}`, credential);
  }

  #addUnserved(state: ReadonlyState, nowMs: number): void {
    const served = new Set(
      listNamesToCertify(deriveSites(toRoutedServices(state.rows('service')))),
    );
    for (const { name, issued, replaced = [] } of state.rows('certificate'))
      for (const one of issued && !served.has(name) ? [...replaced, issued] : replaced) {
        const item = makeItem('certificate', name, one.keyPem);
        this.#byIdentity.delete(item.key);
        if (one.notAfterMs > nowMs) this.#add({ credential: { item }, isUnserved: true });
      }
  }
}
