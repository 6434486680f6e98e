import { decodeAttemptState, encodeAttemptState } from '../../../src/runtime/delivery/attempt-record.ts'
import { type Target, target } from './target.ts'

/** Parsers of stored data. */
export const storage: readonly Target[] = [
  target({
    name: 'attempt record',
    read: decodeAttemptState,
    write: encodeAttemptState,
    values: [{ attempts: 3, spared: 1, crashes: 2, number: 1_025, sequence: 7, peer: 'peer', coordinated: 'group' }],
    codes: ['ERR_CORRUPT', 'ERR_MALFORMED']
  })
]
