import type { Agent } from '../../../src/index.ts'

export declare const front: Agent
