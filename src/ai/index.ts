/** The entry point `phoenix-mesh/ai`. Only this folder may import the optional peer `ai`. */

export { chatRoute } from './chat/route.ts'
export { chatTurn } from './chat/turn.ts'
export type { ChatContext, ChatHistory, ChatRoute, ChatRouteOptions, ChatTurn } from './chat/types.ts'
export { durable } from './durable.ts'
export { stepOf } from './tool.ts'
export type { Durable, DurableContext, DurableOptions, ModelDelta, ModelRequest } from './types.ts'
