import type { Agent } from '../../../src/index.ts'

export declare const site: Agent
export declare const page: object
export declare function render(page: object, signal: AbortSignal): Promise<void>
