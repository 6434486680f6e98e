import type { Agent } from '../../../src/index.ts'

export { createHash } from 'node:crypto'

export declare const planner: Agent
export declare const hasher: Agent
export declare const task: object
