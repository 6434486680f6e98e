import type { Agent } from '../../../src/index.ts'

export declare const planner: Agent
export declare const helper: Agent
export declare const peer: string
