/** A voter that uses only the features of 0.2.0. Later releases then kept its groups at version 1, with optional additions. */

import type { Recording } from '../recording.ts'
import { record as recordVoter } from './voter.ts'

export const LEVEL = '0.2.0'

export function record(recording: Recording): Promise<object> {
  return recordVoter(recording, LEVEL)
}
