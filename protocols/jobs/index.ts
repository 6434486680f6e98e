/** Exports of the jobs protocol. */

export * from './reservation.ts'
