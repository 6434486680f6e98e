import type { Agent } from '../../../src/index.ts'

export declare const shop: Agent
