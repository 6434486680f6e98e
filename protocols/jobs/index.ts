/** Exports of the jobs protocol. */

export * from './constants.ts'
export * from './handler-report.ts'
export * from './messages.ts'
export * from './operations.ts'
export * from './outcomes.ts'
export * from './reservation.ts'
export * from './retry-advice.ts'
