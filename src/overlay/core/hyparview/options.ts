/** Times in ms. Pages are those of the paper (Leitão, Pereira, Rodrigues, DSN 2007). */
export interface HyParViewOptions {
  /** Neighbours. Default 6 (the specification's; the paper has 5 for ten thousand nodes, section 5.1). */
  activeView: number
  /** Peers remembered to replace them. Default 30 (the specification's and the paper's, section 5.1). */
  passiveView: number
  /** Steps of a newcomer's and of a shuffle's random walk. Default 6 (ARWL, section 5.1). */
  activeWalk: number
  /** Steps that are left where a newcomer enters a passive view. Default 3 (PRWL, section 5.1). */
  passiveWalk: number
  /** Neighbours and backups in a shuffle. Default 3 and 4 (section 5.1). */
  shuffleActive: number
  shufflePassive: number
  /** Between two shuffles. Default 10,000 (a guess: the paper counts in cycles). */
  shuffleInterval: number
  /** How long a request may stay unanswered. Default 10,000 (libp2p's bound on a dial, which two busy machines may need). */
  requestTimeout: number
}

export const HYPARVIEW_DEFAULTS: Readonly<HyParViewOptions> = {
  activeView: 6,
  passiveView: 30,
  activeWalk: 6,
  passiveWalk: 3,
  shuffleActive: 3,
  shufflePassive: 4,
  shuffleInterval: 10_000,
  requestTimeout: 10_000
}
