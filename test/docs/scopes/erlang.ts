import type { Agent, Receiver, RequestHandler } from '../../../src/index.ts'

export { atom, tuple } from '../../../protocols/distributed-erlang/index.ts'

export declare const planner: Agent
export declare const note: Receiver
export declare const make: RequestHandler
