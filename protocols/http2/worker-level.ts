/** Finds the protocol level of a worker. Only the Python package has one, and other workers are never refused. */

import { incompatible, PROTOCOL_LEVEL, type Version } from '../level.ts'
import type { Hello } from './channel.ts'
import type { Headers } from './events.ts'
import { PARAMETERS, parseQuery } from './query.ts'

const { level: LEVEL, release: RELEASE } = PARAMETERS.jobs
/**
 * Before it had a level, the package did not name itself. It is recognised by the default user agents of its libraries,
 * together with the values that it always sent.
 */
const UNNUMBERED = { level: 0 }

/** Throws `ERR_INCOMPATIBLE`. */
export function checkWorkerLevel(version: Version): void {
  if (version.level !== PROTOCOL_LEVEL) throw incompatible('The Python worker', version, 'this gateway')
}

/** Throws `ERR_INCOMPATIBLE`. It ignores the other parameters, because those of another level may be unknown here. */
export function checkLevelOfPull(pathAndQuery: string, headers: Headers): void {
  if (/[?&]level=/.test(pathAndQuery)) {
    const { level, release } = parseQuery(pathAndQuery, { level: LEVEL, release: RELEASE }, 'ignore')
    checkWorkerLevel({ level: level!, release })
  } else if (isFrom(headers, /^python-httpx\//) && headers['prefer'] === 'wait=2') {
    if (/\?lease=.*&commands=true&type=/.test(pathAndQuery)) checkWorkerLevel(UNNUMBERED)
  }
}

/** Throws `ERR_INCOMPATIBLE` for the hello of the package. `headers` are those that have opened the channel. */
export function checkHelloWithoutLevel({ worker, idempotent, subscriptions }: Hello, headers: Headers): void {
  const hasAllMembers = idempotent !== undefined && subscriptions !== undefined
  if (hasAllMembers && /^[0-9a-f]{32}$/.test(worker) && isFrom(headers, /^Python\/\S+ websockets\//))
    checkWorkerLevel(UNNUMBERED)
}

function isFrom(headers: Headers, library: RegExp): boolean {
  return library.test(String(headers['user-agent']))
}
