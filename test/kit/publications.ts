import type { Agent, Node, PublishOptions, SendOptions } from '../../src/index.ts'

export const numbers = (count: number): number[] => Array.from({ length: count }, (_, i) => i)

/** Publishes the values in one burst. */
export async function publishAll(
  agent: Agent,
  topic: string,
  values: readonly unknown[],
  options?: PublishOptions & Pick<SendOptions, 'sign' | 'encrypt'>
): Promise<void> {
  for (const value of values) await agent.publish(topic, value, options)
}

/** The sum of a metric's samples. */
export function total(node: Node, metric: string): number {
  const { values } = node.metrics().find(({ name }) => name === metric)!
  return values.reduce((sum, { value }) => sum + value, 0)
}
