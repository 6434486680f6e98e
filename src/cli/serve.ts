import type { Node } from '../node/node.ts'
import { type ControlServer, serveControl } from '../system/control/server.ts'
import type { Operations } from '../system/control/types.ts'
import { operationsOf } from './operations/operations.ts'

/**
 * Opens the control socket for `phoenix start`, before the node is created. Commands wait until `answer` is called,
 * so they find the agents registered. Rejects with `ERR_CONFIG` if another node is running on the folder.
 */
export async function openControlSocket(
  dataDir: string,
  decodedBytes?: number
): Promise<ControlServer & { answer(node: Node): void }> {
  const operations = Promise.withResolvers<Operations>()
  const server = await serveControl(dataDir, () => operations.promise, decodedBytes)
  return { ...server, answer: (node) => operations.resolve(operationsOf(node)) }
}
