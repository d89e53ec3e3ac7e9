interface BandLabel {
  readonly left: number;
  readonly text: string;
}

/**
 * Places labels on one line that ends at `right`. Labels that would overlap are merged into a range, such as `3–5`.
 *
 * @param widthOf Includes the gap to the next label.
 */
export function placeBandLabels(
  labels: readonly BandLabel[],
  widthOf: (text: string) => number,
  right: number,
): BandLabel[] {
  const placed: (BandLabel & { readonly first: BandLabel })[] = [];
  for (const last of labels.filter(({ text }) => text !== '').sort((a, b) => a.left - b.left)) {
    for (let first = last; ;) {
      const text = first === last ? last.text : `${first.text}–${last.text}`;
      const left = Math.max(0, Math.min(first.left, right - widthOf(text)));
      const previous = placed.at(-1);
      if (previous === undefined || previous.left + widthOf(previous.text) <= left) {
        placed.push({ left, text, first });
        break;
      }
      first = previous.first;
      placed.pop();
    }
  }
  return placed.map(({ left, text }) => ({ left, text }));
}
