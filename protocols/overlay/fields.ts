/** Field validators for membership frames. */

import { Fields } from '../envelope/fields.ts'
import { MAX_PEER_BYTES, MAX_REFUTATION } from './constants.ts'
import type { MemberStatus } from './messages.ts'

export const MEMBER_STATUSES: readonly MemberStatus[] = ['alive', 'suspect', 'dead', 'left']

class OverlayFields extends Fields {
  peerId(value: unknown): string {
    const peer = this.text(value, MAX_PEER_BYTES, 'a PeerId')
    if (peer === '') throw this.malformed('a PeerId')
    return peer
  }

  refutation(value: unknown): number {
    return this.count(value, 'a refutation number', MAX_REFUTATION)
  }

  standing(value: unknown): MemberStatus {
    return MEMBER_STATUSES[this.count(value, 'a state', MEMBER_STATUSES.length - 1)]!
  }
}

export const fields = new OverlayFields('overlay')
