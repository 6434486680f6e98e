/**
 * Whether this node was in contact with a publisher until it ended. Otherwise the publisher may have gone on publishing
 * unheard.
 */
export function isWitnessed({ endedInContact }: { endedInContact?: boolean }, reason: string): boolean {
  return reason === 'left' || endedInContact === true
}
