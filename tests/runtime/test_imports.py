"""Postponed imports, each in a process of its own."""

from __future__ import annotations

from tests.agent.test_startup import run


def test_a_postponed_package_runs_when_more_than_a_module_of_it_is_asked_for() -> None:
    run("""
        import sys
        from runtime import imports

        imports.postpone("OpenSSL")
        imports.postpone("nobody_has_this")
        from OpenSSL import crypto
        assert crypto.X509Store() and "OpenSSL.SSL" not in sys.modules

        import OpenSSL
        assert OpenSSL.__version__ and "OpenSSL.SSL" in sys.modules
        assert OpenSSL.crypto is crypto and not hasattr(OpenSSL, "nonsense")
        imports.postpone("OpenSSL")
        assert sys.modules["OpenSSL"] is OpenSSL and "nobody_has_this" not in sys.modules
    """)


def test_the_kubernetes_library_leaves_urllib3_to_who_needs_it() -> None:
    run("""
        import sys
        from client import kubernetes_asyncio_light

        configuration = kubernetes_asyncio_light.modules().configuration.Configuration()
        assert not [name for name in sys.modules if name.startswith("urllib3.")]

        configuration.username, configuration.password = "alice", "secret"
        assert configuration.get_basic_auth_token() == "Basic YWxpY2U6c2VjcmV0"
        from urllib3 import PoolManager  # as the client of S3 does
        PoolManager().clear()
    """)
