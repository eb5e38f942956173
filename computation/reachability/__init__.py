"""An exact model of the connections that policies allow, and of the rules that decide them.

sets, dimensions, peermaps    sets of connections
rules, matching, evaluating   the connections that one endpoint's rules match and allow
explaining, advice, review    one connection, with every rule that it gets to
snapshot, inventory, standins the sources and destinations of a set of objects, known or not
building, model               classes of them, and the allowed connections between all classes
describing, words             text
"""
