"""Registers Omma with VectorDBBench, and runs one case against a running server.

omma serve --admin-listen 127.0.0.1:9700 &
pip install -r integration-tests/benchmarks/vectordbbench/requirements.txt
PYTHONPATH=client/python python integration-tests/benchmarks/vectordbbench/run.py \\
    --case-type Performance768D1M --metrics-url http://127.0.0.1:9700/metrics
"""

import multiprocessing

import click
from omma_adapter import Omma, OmmaCaseConfig, OmmaConfig
from vectordb_bench.backend.clients import DB
from vectordb_bench.cli.cli import CommonTypedDict, click_parameter_decorators_from_typed_dict, run


def register_adapter():
    """Replaces VectorDBBench's placeholder database `Test` with Omma, because its list of databases is a closed enum."""
    from vectordb_bench.backend.clients.test import test

    test.Test = Omma


@click.command()
@click.option("--endpoint", default="127.0.0.1:7700", envvar="OMMA_ENDPOINT", show_default=True, help="Omma's address")
@click.option(
    "--metrics-url", "metrics_urls", multiple=True, required=True, help="A shard node's /metrics URL; repeat for each node"
)
@click.option("--target-recall", type=float, help="The collection's target for recall@10")
@click.option("--accuracy", type=float, help="Search accuracy, from 0.1 to 100")
@click_parameter_decorators_from_typed_dict(CommonTypedDict)
def main(endpoint, metrics_urls, target_recall, accuracy, **parameters):
    """Runs a VectorDBBench case on Omma. By default, this deletes and recreates the collection `vectordbbench`.

    The results are listed under the database `test`, with a label that starts with `Omma`.
    """
    config = OmmaConfig(db_label=f"Omma {parameters['db_label']}", endpoint=endpoint, metrics_urls=metrics_urls)
    run(DB.Test, config, OmmaCaseConfig(target_recall=target_recall, accuracy=accuracy), **parameters)


# Worker processes import this module, and need the adapter too.
register_adapter()

if __name__ == "__main__":
    # gRPC does not support forking a process that has used it.
    multiprocessing.set_start_method("spawn")
    main()
