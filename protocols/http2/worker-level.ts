/**
 * Checks the protocol level of a worker. Commands and the channel change with the nodes' protocols, so a worker that uses
 * them must name its level. The routes that take one call each are stable, and need none.
 */

import { incompatible, PROTOCOL_LEVEL, type Version } from '../level.ts'
import { PARAMETERS, parseQuery } from './query.ts'

const { commands: COMMANDS, level: LEVEL, release: RELEASE } = PARAMETERS.jobs

/** Throws `ERR_INCOMPATIBLE`. */
export function checkWorkerLevel(version: Version): void {
  if (version.level === PROTOCOL_LEVEL) return
  throw incompatible(version.level === 0 ? 'The worker sent no "level", so it' : 'The worker', version, 'this gateway')
}

/** Throws `ERR_INCOMPATIBLE`. It ignores the other parameters, because those of another level may be unknown here. */
export function checkLevelOfPull(pathAndQuery: string): void {
  const parameters = { commands: COMMANDS, level: LEVEL, release: RELEASE }
  const { commands, level, release } = parseQuery(pathAndQuery, parameters, 'ignore')
  if (commands || level !== undefined) checkWorkerLevel({ level: level ?? 0, release })
}
