/** The names that a fragment on every page may use. A page declares its other names in the file named after it. */

import type { Context, Node } from '../../../src/index.ts'

export { z } from 'zod'
export type { AgentHandlers, Context, Message, Receiver } from '../../../src/index.ts'
export { createNode, defineAgent, defineTopic, MeshError } from '../../../src/index.ts'

export declare const node: Node
export declare const ctx: Context
