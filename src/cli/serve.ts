import type { Node } from '../node/node.ts'
import { type ControlServer, serveControl } from '../system/control/server.ts'
import type { Operations } from '../system/control/types.ts'
import { operationsOf } from './operations.ts'

/**
 * Opens the control socket of a data folder. Call this before creating the node: the socket locks the folder, so two
 * nodes cannot share an identity. Early commands wait until `answer` is called. Rejects with `ERR_CONFIG` if another
 * node is running there.
 *
 * @example
 * const socket = await openControlSocket('./data')
 * socket.answer(await createNode({ dataDir: './data' }))
 */
export async function openControlSocket(dataDir: string): Promise<ControlServer & { answer(node: Node): void }> {
  const operations = Promise.withResolvers<Operations>()
  const server = await serveControl(dataDir, operations.promise)
  return { ...server, answer: (node) => operations.resolve(operationsOf(node)) }
}
