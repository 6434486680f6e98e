/** The membership entry that tells newcomers about a dead member that may still return. */

import * as f from '../envelope/control/fields.ts'
import { MAX_ANNOUNCED_OPERATIONS } from '../jobs/operations.ts'
import { MAX_KEY_BYTES, MAX_LABEL_BYTES } from './constants.ts'

/** The prefix is followed by the absent host's PeerId. */
export const AWAY_PREFIX = 'away/'

/** More instances than fit one entry. */
export const MAX_AWAY_INSTANCES = 1_024

const label = f.name(MAX_KEY_BYTES)
const types = f.orNil(f.list(f.count, MAX_ANNOUNCED_OPERATIONS))

export const AWAY = f.struct({
  name: f.text(MAX_LABEL_BYTES),
  incarnation: f.count,
  /** When the host counts as gone, in ms since the Unix epoch. */
  until: f.count,
  /** Whether calls wait for the host. Otherwise calls to all instances fail for it at once. */
  isAwaited: f.flag,
  /** The agent, the instance and its announced types. Undefined if the instances do not fit the entry. */
  instances: f.orNil(f.list(f.tuple(label, label, types), MAX_AWAY_INSTANCES))
})

export type AwayEntry = f.Infer<typeof AWAY>

/** Returns undefined for an invalid entry. */
export const readAwayEntry = f.lenient(AWAY).decode
