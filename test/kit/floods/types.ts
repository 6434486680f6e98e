/** An attack on a node, connected and ready. */
export interface Flood extends AsyncDisposable {
  /** PeerId of the attacker at present, where it has one. */
  readonly peer?: string
  /** One iteration of the flood. */
  stroke(): void | Promise<void>
}

export type Begin = (address: string) => Promise<Flood>
