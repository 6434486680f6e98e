/** The entry point `phoenix-mesh/ai`. Only this folder may import the optional peer `ai`. */

export { durable } from './durable.ts'
export { stepOf } from './tool.ts'
export type { Durable, DurableContext, DurableOptions, ModelDelta, ModelRequest } from './types.ts'
