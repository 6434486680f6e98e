/** Exports of the HTTP binding. */

export { CIPHER_SUITES, Media, PROTOCOLS } from './constants.ts'
export { type EventContent, fromHttp, type Headers, toHttp } from './events.ts'
export { errorOf, type Problem, problemOf } from './problem.ts'
export { pathOf, type Resource, resourceOf } from './resources.ts'
export { HANDLER_STATUS, STATUS } from './status.ts'
