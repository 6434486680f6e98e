/**
 * Returns the engine's unique copy of a string, which is flat and is compared by identity. Use it for long-lived strings
 * that are compared for every message. Peer ids have one length and a common prefix, so other comparisons are slow.
 */
export function internalize(text: string): string {
  return Object.keys({ __proto__: null, [text]: true })[0]!
}
