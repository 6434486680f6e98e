/** Exports of the request-response protocol. */

export * from './codec.ts'
export * from './constants.ts'
