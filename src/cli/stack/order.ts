interface Ordered {
  readonly name: string;
  /** Names of the services to deploy first; those outside the stack do not count. */
  readonly after: readonly string[];
}

/** Tracks which services of a stack wait for no other one to be deployed. */
export class DeployOrder<Service extends Ordered> {
  readonly #unblocked = new Set<Service>();
  /** Maps each blocked service to the names that it waits for. */
  readonly #blocked = new Map<Service, Set<string>>();
  readonly #dependants: ReadonlyMap<string, Service[]>;

  constructor(services: readonly Service[]) {
    this.#dependants = new Map(services.map(({ name }) => [name, []]));
    for (const service of services) {
      const names = new Set(service.after.filter((name) => this.#dependants.has(name)));
      for (const name of names) this.#dependants.get(name)?.push(service);
      if (names.size === 0) this.#unblocked.add(service);
      else this.#blocked.set(service, names);
    }
  }

  /** A live view: an iteration also visits the services that `finish` releases meanwhile. */
  get unblocked(): ReadonlySet<Service> {
    return this.#unblocked;
  }

  get blocked(): readonly Service[] {
    return [...this.#blocked.keys()];
  }

  finish(service: Service): void {
    this.#unblocked.delete(service);
    for (const dependant of this.#dependants.get(service.name) ?? []) {
      const names = this.#blocked.get(dependant);
      names?.delete(service.name);
      if (names?.size !== 0) continue;
      this.#blocked.delete(dependant);
      this.#unblocked.add(dependant);
    }
  }
}
