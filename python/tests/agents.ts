/** The TypeScript agents that the Python tests call. */

import type { Node } from '../../src/index.ts'

export default async function (node: Node): Promise<void> {
  await node.agent('typescript', { handle: { echo: (message) => message.data } })
}
