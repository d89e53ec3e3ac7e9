/** The values that `data-schemas.ts` allows. Commands read them without loading the schemas. */

/** Containers have the engine's volumes, and host tasks have the agent's. One name can exist in both. */
export const VOLUME_RUNTIMES = ['engine', 'host'] as const;
/** A pin remembers this many volumes, and a task reports as many. */
export const CLAIMS_MAX = 256;
