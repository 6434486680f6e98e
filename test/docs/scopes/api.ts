import type { LanguageModel, ToolSet } from 'ai'
import type { z } from 'zod'
import type { ChatHistory } from '../../../src/ai/index.ts'
import type { Agent, KeyValueGroup, Message, Node, Pipeline, Subscription } from '../../../src/index.ts'

export { convertToModelMessages, isStepCount } from 'ai'
export { CloudEvent } from 'cloudevents'
export { pipe } from 'it-pipe'
export { chatRoute, chatTurn, durable } from '../../../src/ai/index.ts'
export type { OperationContext } from '../../../src/index.ts'
export {
  characteristicsOf,
  createMessage,
  decode,
  encode,
  keyValue,
  toCloudEvent,
  vectorClock
} from '../../../src/index.ts'
export { createMesh } from '../../../src/testing/index.ts'

export declare const agent: Agent
export declare const planner: Agent
export declare const helper: Agent
export declare const shop: Agent
export declare const clerk: Agent
export declare const a: Node
export declare const b: Node
export declare const c: Node
export declare const nodes: Node[]
export declare const config: KeyValueGroup
export declare const pipeline: Pipeline
export declare const orders: Subscription
export declare const message: Message
export declare const peer: string
export declare const voters: string[]
export declare const proof: Uint8Array
export declare const signal: AbortSignal
export declare const data: object
export declare const chatId: string
export declare const history: ChatHistory
export declare const request: Request
export declare const web: Agent
export declare const item: object
export declare const job: object
export declare const order: object
export declare const query: object
export declare const prompt: string
export declare const topic: string
export declare const urls: string[]
export declare const source: AsyncIterable<object>
export declare const tools: ToolSet
export declare const model: LanguageModel &
  ((prompt: string, options: { signal: AbortSignal; idempotencyKey: string }) => Promise<string>)
export declare const greeter: {
  name: 'greeter'
  requests: { greet: { input: z.ZodObject<{ name: z.ZodString }>; output: z.ZodString } }
}
export declare const writer: { name: 'writer'; requests: { write: { input: z.ZodString; output: z.ZodString } } }
export declare function draft(topic: string): Promise<string>
export declare function book(order: object): Promise<void>
export declare function store(order: object): Promise<void>
export declare function plan(task: object): Promise<void>
export declare function make(task: object): Promise<object>
export declare function makePlan(task: object, signal: AbortSignal): Promise<object>
export declare function migrate(options: { token: number; signal: AbortSignal }): Promise<void>
export declare function schedule(options: { signal: AbortSignal }): void
export declare function sink(results: AsyncIterable<unknown>): Promise<void>
export declare function refreshTools(): void
export declare function use(value: unknown): void
export declare function ask(): Promise<string>
