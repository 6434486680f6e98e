/** Mutants of resumable links, and of the wait for an absent peer. */

import type { Mutant } from './types.ts'

const guarantee = 'a call outlives its connection'
const scenario = 'resumption'
const CHANNEL = 'src/links/resumption/resumable-channel.ts'
const RESUMER = 'src/links/resumption/channel-resumer.ts'

export const resumption: readonly Mutant[] = [
  {
    name: 'bytes that were in flight are not sent again',
    guarantee,
    scenario,
    file: CHANNEL,
    find: 'this.#sent = received',
    replace: ''
  },
  {
    name: 'a link resumes from its last acknowledgement',
    guarantee,
    scenario,
    soon: true,
    file: CHANNEL,
    find: 'this.#sent = received',
    replace: 'this.#sent = this.#buffer.acknowledged; received = this.#sent'
  },
  {
    name: 'a writer is not woken when its link resumes',
    guarantee,
    scenario,
    file: CHANNEL,
    find: 'this.#owesDrain = !this.#hasRoom\n    return !this.#owesDrain',
    replace: 'this.#owesDrain = !this.#hasRoom && !this.isSuspended\n    return this.#hasRoom'
  },
  {
    name: 'both of two crossing attempts to resume win',
    guarantee,
    scenario,
    file: RESUMER,
    find: 'attempt <= channel.attempt',
    replace: 'false'
  },
  {
    name: 'a refused dial does not end the wait',
    guarantee,
    scenario,
    file: 'src/links/resumption/reconnections.ts',
    find: "outcome === 'refused'",
    replace: 'false'
  },
  {
    name: 'the longest outage leaves no time to dial',
    guarantee,
    scenario,
    file: 'src/links/core/peer-state.ts',
    find: 'Math.max(lostAt, heardAt + Math.min(REDIAL_MS, resumeTimeout))',
    replace: 'heardAt'
  },
  {
    name: 'the links of messages do not resume',
    guarantee,
    scenario,
    file: 'src/messaging/point-to-point/point-to-point.ts',
    find: 'readonly resumable = true',
    replace: ''
  },
  {
    name: 'a send to all leaves out the hosts that return later',
    guarantee,
    scenario: 'sender-outage',
    file: 'src/routing/resolver.ts',
    find: 'this.absent.returning(name)',
    replace: '[]'
  },
  {
    name: 'a key moves to the first host that returns',
    guarantee,
    scenario: 'sender-outage',
    file: 'src/routing/absent-hosts.ts',
    find: 'if (owner === undefined) return []',
    replace: 'return []'
  },
  {
    name: 'a default timeout runs during an outage',
    guarantee,
    scenario,
    file: 'src/links/progress.ts',
    find: 'this.#link.isInterrupted || isReopening',
    replace: 'false'
  }
]
