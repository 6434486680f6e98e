/** Field validators for gossip frames. */

import { Fields } from '../envelope/fields.ts'

class GossipFields extends Fields {
  /** Validates ascending, non-adjacent ranges of positive integers: first, last, first, last … */
  ranges(value: unknown, limit: number): number[] {
    let least = 1
    const bounds = this.list(value, 2 * limit, 'bounds').map((bound, i) => {
      const number = this.count(bound)
      if (number < least) throw this.malformed('ascending ranges')
      least = i % 2 === 0 ? number : number + 2
      return number
    })
    if (bounds.length % 2 === 1) throw this.malformed('an even number of range bounds')
    return bounds
  }
}

export const fields = new GossipFields('gossip')
