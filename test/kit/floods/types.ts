/** An attack on a node, connected and ready. */
export interface Flood extends AsyncDisposable {
  /** The attacker's current PeerId, if any. */
  readonly peer?: string
  /** One iteration of the flood. */
  stroke(): void | Promise<void>
}

export type Begin = (address: string) => Promise<Flood>
