import type { AgentDescription, OperationDescription } from '../../../../protocols/discovery/messages.ts'
import { Badge, Card, Empty, Facts, Loaded } from '../components/basics.tsx'
import type { Polled } from '../hooks.ts'
import { signatureOf } from '../model/example.ts'

interface ContractProps {
  contracts: Polled<unknown>
  contract: AgentDescription | undefined
}

/** The operations of an agent, with their schemas. */
export function Contract({ contracts, contract }: ContractProps) {
  return (
    <Card title="Contract">
      <Loaded from={contracts}>
        {() =>
          contract?.operations.length ? (
            contract.operations.map((each) => <Operation key={each.kind + each.type} operation={each} />)
          ) : (
            <Empty title="No operations">The agent has no handlers that this node may call.</Empty>
          )
        }
      </Loaded>
    </Card>
  )
}

function Operation({ operation: { kind, type, description, input, output } }: { operation: OperationDescription }) {
  return (
    <article class="operation">
      <h3>
        <code>{type}</code> <Badge>{kind}</Badge>
      </h3>
      {description && <p>{description}</p>}
      {(input || output) && (
        <>
          <Facts
            facts={{
              Input: input && <code>{signatureOf(input)}</code>,
              Output: output && <code>{signatureOf(output)}</code>
            }}
          />
          <details>
            <summary>JSON Schema</summary>
            <pre>{JSON.stringify({ input, output }, null, 2)}</pre>
          </details>
        </>
      )}
    </article>
  )
}
