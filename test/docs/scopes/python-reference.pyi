from decimal import Decimal as Decimal

from phoenix_mesh import Mesh
from phoenix_mesh import register_codec as register_codec

mesh: Mesh

class Money:
    amount: Decimal
    currency: str
    def __init__(self, amount: Decimal, currency: str) -> None: ...
