/** Builds the releases from which several labs upgrade. Their builds would use up the time limits of the labs beside them. */
export async function buildReleases() {
  const { buildReleased, hasReleasedSource, RELEASES } = await import(
    new URL('../dist/test/chaos/released.js', import.meta.url).href
  );
  for (const release of RELEASES.filter(hasReleasedSource)) buildReleased(release);
}
