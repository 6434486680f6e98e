/** The names of the control plane and its companion groups in the store and on the wire. */

import { CONFIGURED_ID } from '../../../protocols/consensus/announcement.ts'
import { JOBS_GROUP } from '../../../protocols/replicated-jobs/constants.ts'
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import { CONTROL_PLANE } from '../../base/core/control-plane.ts'

export { CONTROL_PLANE }

/** Keys of the control plane's key-value store that record the founders of companion groups. Watches omit them. */
export const FOUNDERS_PREFIX = 'phoenix.companions/'

/** All companion groups. A data folder may have no record of some. */
export const COMPANIONS: readonly string[] = [JOBS_GROUP, TOPICS_GROUP]

/** The prefix leaves the companion's plain name free for a program's own group. */
export function companionGroup(name: string): string {
  return `${CONTROL_PLANE}/${name}`
}

/** The id keeps the frames and calls of two control planes in one mesh apart. */
export function wireName(group: string, id: string): string {
  return id === CONFIGURED_ID ? group : `${group}@${id}`
}
