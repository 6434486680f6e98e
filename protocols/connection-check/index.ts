/** Exports of the connection check. */

export * from './constants.ts'
