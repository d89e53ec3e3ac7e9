import type { SavedFlows, ServiceVtep } from '../dataplane/services/vtep/index.ts';

/** The number of flows per page. It is small, because no packets are forwarded while a page is serialized. */
const PAGE_FLOWS = 256;

/** Copies the packet core's flows to a successor in passes. Each pass has what changed since the previous one began. */
export class FlowExport {
  readonly #vtep: ServiceVtep;
  #pass: { readonly startedMs: number; readonly pages: Iterator<SavedFlows> } | undefined;
  #sinceMs: number | undefined;

  constructor(vtep: ServiceVtep) {
    this.#vtep = vtep;
  }

  /** Returns `undefined` at the end of a pass. The next call begins another. */
  nextPage(nowMs: number): SavedFlows | undefined {
    this.#pass ??= { startedMs: nowMs, pages: this.#vtep.saveFlowPages(PAGE_FLOWS, this.#sinceMs) };
    const page = this.#pass.pages.next();
    if (!page.done) return page.value;
    this.#sinceMs = this.#pass.startedMs;
    this.#pass = undefined;
    return undefined;
  }

  /** Returns the flows that have changed since the last complete pass began. The current pass may be incomplete. */
  finish(): SavedFlows {
    // After part of the first pass, the successor must also learn which of its flows have closed.
    return this.#vtep.saveFlows(this.#sinceMs ?? (this.#pass && Number.NEGATIVE_INFINITY));
  }
}
