/** What the proxy process uses. index.ts would load the programs and the overlay too. */
export { findDetour } from './io/detours.js';
