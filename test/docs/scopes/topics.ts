import type { Agent } from '../../../src/index.ts'

export declare const shop: Agent
export declare const crawler: Agent
export declare function show(price: unknown): void
export declare function newLinksOf(url: string): Promise<string[]>
