import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { count } from '../model/format.ts'

export type Column<Row> = CellColumn<Row> | NumberColumn<Row>

/** A sortable column of figures, in which zeros are faint. */
interface NumberColumn<Row> {
  title: string
  number(row: Row): number | undefined
  format?(value: number | undefined): ComponentChildren
}

interface CellColumn<Row> {
  title: string
  cell(row: Row): ComponentChildren
  /** Makes the column sortable. */
  sortBy?(row: Row): string | number | undefined
  /** `number` aligns to the right, and `wrap` allows several lines. */
  kind?: 'number' | 'wrap'
}

interface TableProps<Row> {
  rows: readonly Row[]
  columns: Column<NoInfer<Row>>[]
  keyOf(row: NoInfer<Row>): string
  /** Shown if there are no rows. */
  empty: ComponentChildren
  pageSize?: number
}

function toCellColumn<Row>(column: Column<Row>): CellColumn<Row> {
  if ('cell' in column) return column
  const { title, number, format = count } = column
  const cell = (row: Row) => <span class={number(row) ? undefined : 'muted'}>{format(number(row))}</span>
  return { title, kind: 'number', sortBy: number, cell }
}

/** Sortable table that renders one page of rows at first. Rows keep their given order until a heading is clicked. */
export function Table<Row>({ rows, columns: given, keyOf, empty, pageSize = 50 }: TableProps<Row>) {
  const [order, setOrder] = useState<{ title: string; descending: boolean }>()
  const [limit, setLimit] = useState(pageSize)
  if (rows.length === 0) return <>{empty}</>
  const columns = given.map(toCellColumn)
  const sortBy = columns.find(({ title }) => title === order?.title)?.sortBy
  const sorted = sortBy ? rows.toSorted((a, b) => compare(sortBy(a), sortBy(b)) * (order!.descending ? -1 : 1)) : rows
  const sort = ({ title, kind }: CellColumn<Row>) =>
    setOrder({ title, descending: order?.title === title ? !order.descending : kind === 'number' })
  const direction = order?.descending ? 'descending' : 'ascending'
  return (
    <div class="table">
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <th
                key={column.title}
                class={column.kind}
                aria-sort={order?.title === column.title ? direction : undefined}
              >
                {column.sortBy ? (
                  <button type="button" onClick={() => sort(column)}>
                    {column.title}
                  </button>
                ) : (
                  column.title
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {sorted.slice(0, limit).map((row) => (
            <tr key={keyOf(row)}>
              {columns.map(({ title, kind, cell }) => (
                <td key={title} class={kind}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > limit && (
        <footer>
          {count(limit)} of {count(rows.length)}
          <button type="button" onClick={() => setLimit(limit + 100)}>
            Show more
          </button>
        </footer>
      )}
    </div>
  )
}

function compare(a: string | number = -1, b: string | number = -1): number {
  if (typeof a === 'number' && typeof b === 'number') return a - b
  return String(a).localeCompare(String(b), 'en', { numeric: true })
}
