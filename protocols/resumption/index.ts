/** Exports of resumable streams. */

export * from './constants.ts'
export * from './handshake.ts'
export * from './records.ts'
