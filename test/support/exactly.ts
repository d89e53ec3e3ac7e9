/**
 * A pattern for `t.match` and `t.has` that also fixes an array's length. A plain array pattern accepts extra trailing
 * elements, so `[]` accepts every array. The elements are still matched as patterns.
 */
export const exactly = (elements: readonly unknown[]): object => ({
  ...elements,
  length: elements.length,
});
